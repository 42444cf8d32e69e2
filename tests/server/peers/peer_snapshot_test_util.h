// Checkpoints, senders played by hand, and what a SnapshotSend came to.
#pragma once

#include <gtest/gtest.h>

#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "absl/synchronization/notification.h"
#include "holdfast/raft.pb.h"
#include "peer_test_util.h"

namespace holdfast::server::test {

using Files = std::map<std::string, std::string>;

Files Contents(const std::string& dir);
std::string RandomBytes(size_t n, uint64_t seed);

// A checkpoint directory that goes with the object.
class Checkpoint {
 public:
  explicit Checkpoint(const Files& files);
  ~Checkpoint();
  const std::string& dir() const { return dir_; }

 private:
  std::string dir_;
};

// The outcome of one SendSnapshot.
class Outcome {
 public:
  absl::AnyInvocable<void(absl::Status) &&> Done();
  absl::Status Wait();
  bool called() const { return state_->called.HasBeenNotified(); }

 private:
  struct State {
    absl::Notification called;
    absl::Status status;
  };
  std::shared_ptr<State> state_ = std::make_shared<State>();
};

// In term 7, where a PeerRecorder leads.
Outcome Send(TestMember& from, uint64_t to, const std::string& dir, uint64_t index = 500);

// Of member 1 for member 2.
raft::v1::SnapshotMeta Meta(const std::vector<std::pair<std::string, uint64_t>>& files,
                            uint64_t index = 500, uint64_t id = 1);
raft::v1::SnapshotChunk MetaChunk(const raft::v1::SnapshotMeta& meta);
raft::v1::SnapshotChunk DataChunk(uint32_t file, uint64_t offset, const std::string& data);
// All of it, cut at file ends and at `bytes`.
std::vector<raft::v1::SnapshotChunk> Chunks(const raft::v1::SnapshotMeta& meta, const Files& files,
                                            size_t bytes);

class HandSender : public HandCall {
 public:
  explicit HandSender(const TestMember& to) : HandCall(to, kSnapshotPath) {}
  // The first answer; ends the test's patience if the call is over.
  uint64_t Have();
  // Orderly: the receiver has read everything when this returns.
  absl::Status Finish();
  uint64_t installed() const { return answer_.installed_index(); }

 private:
  raft::v1::SnapshotAnswer answer_;
};

}  // namespace holdfast::server::test
