// Members in one process: a real PeerTransport and peer port each, with a node that only notes
// what it is told.
#pragma once

#include <gtest/gtest.h>

#include <atomic>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/synchronization/mutex.h"
#include "base/strings.h"
#include "bench/cluster/reserved_port.h"
#include "holdfast/raft.pb.h"
#include "replication/raft_node.h"
#include "server/apply/cluster_version.h"
#include "server/peers/peer_transport.h"
#include "tests/eventually.h"
#include "tests/seed.h"
#include "tests/server/fake_node.h"
#include "tests/server/peers/test_port.h"

namespace holdfast::server::test {

// Long enough for a loaded machine; reached only when something is broken.
inline constexpr absl::Duration kDeadline = absl::Seconds(30);
inline constexpr uint64_t kCluster = 0xc1;

inline bool Says(const absl::Status& status, std::string_view text) {
  return base::Message(status).contains(text);
}

raft::Message Heartbeat(uint64_t from, uint64_t to, uint64_t round);
raft::Message Append(uint64_t from, uint64_t to, uint64_t prev_index, size_t payload_bytes);

// Records what the transport tells its node.
class PeerRecorder : public FakeNode {
 public:
  struct Snapshot {
    NodeId from;
    Term term;
    storage::LogMark mark;
    std::string dir;
    absl::AnyInvocable<void(absl::Status) &&> done;
  };

  // --- what the test asks ---
  bool WaitConnected(uint64_t peer, int times = 1);
  bool WaitLost(uint64_t peer, int times = 1);
  bool WaitReceived(uint64_t peer, size_t messages);
  bool WaitSnapshot();
  int connected(uint64_t peer);
  int lost(uint64_t peer);
  // Of every message from `peer`, in order of arrival.
  std::vector<uint64_t> rounds(uint64_t peer);
  size_t receive_calls();
  size_t most_bytes_at_once();
  Snapshot TakeSnapshot();
  // Calls from the transport wait until `work` is done.
  void WhileBusy(const std::function<void()>& work) {
    absl::MutexLock lock(&mutex_);
    work();
  }
  // From here on a call from the transport is a failure.
  void ExpectNoMoreCalls() { closed_ = true; }
  // While true, a snapshot is answered at once with snapshot_answer.
  void AnswerSnapshots(absl::Status answer);
  // The term in which status() says that this member leads: at first the one of the tests'
  // snapshots.
  void LeadIn(uint64_t term) { leading_term_ = term; }
  void KnowMembers(const raft::Membership& membership) {
    absl::MutexLock lock(&mutex_);
    membership_ = membership;
  }
  // What status() says of the log: `removed` are no members any more, as of index `last`.
  void KnowRemoved(const std::vector<uint64_t>& removed, uint64_t last, uint64_t commit);

  // --- what the transport calls ---
  void Receive(std::vector<raft::Message> messages) override;
  void OnPeerConnected(NodeId peer) override;
  void OnPeerLost(NodeId peer) override;
  void OnSnapshotReceived(NodeId from, Term term, const storage::LogMark& mark, std::string dir,
                          absl::AnyInvocable<void(absl::Status) &&> done) override;
  raft::NodeStatus status() const override;

 private:
  struct PerPeer {
    int connected = 0;
    int lost = 0;
    std::vector<uint64_t> rounds;
  };
  void CheckOpen(const char* call);
  // Waits until `condition` holds, which only a call to this node can bring about; evaluated under
  // the lock.
  bool WaitUntil(const std::function<bool()>& condition);

  std::atomic<bool> closed_{false};
  std::atomic<uint64_t> leading_term_{7};
  mutable absl::Mutex mutex_;
  std::map<uint64_t, PerPeer> peers_;
  size_t receive_calls_ = 0;
  size_t most_bytes_at_once_ = 0;
  std::vector<Snapshot> snapshots_;
  std::optional<absl::Status> snapshot_answer_;
  raft::Membership membership_;
  uint64_t last_ = 0;
  uint64_t commit_ = 0;
};

// One member; its server can be stopped and started again on the same port.
class TestMember {
 public:
  explicit TestMember(uint64_t id, std::function<void(PeerTransport::Options*)> adjust = nullptr,
                      Messenger::Options links = {});
  ~TestMember();

  void Start();
  // Ends transport and server, as when the process ends orderly.
  void Stop();

  uint64_t id() const { return options_.self.value; }
  std::string url() const;
  PeerRecorder& node() { return *node_; }
  Messenger& messenger() { return *server_->messenger(); }
  PeerTransport& transport() { return *transport_; }
  const PeerTransport::Options& options() const { return options_; }
  void Know(const std::vector<const TestMember*>& members);
  void KnowUrls(const std::map<uint64_t, std::vector<std::string>>& urls);
  void Send(raft::Message message);
  std::vector<std::string> SnapshotDirs() const;

 private:
  PeerTransport::Options options_;
  const Messenger::Options links_;
  bench::ReservedPort port_ = bench::ReservedPort::Reserve().value();
  std::unique_ptr<PeerRecorder> node_;
  std::unique_ptr<PeerTransport> transport_;
  std::unique_ptr<TestPort> server_;
};

// A member in whose place the test answers the calls of one method, each on a thread of its own.
// It accepts the call for entries too, and passes it to `on_entries` if that is given.
class FakePeer {
 public:
  // The call ends with the result.
  using Handler = std::function<absl::Status(PeerCall*)>;
  FakePeer(std::string_view path, const Handler& handler, const Handler& on_entries = nullptr);
  std::string url() const { return port_.url(); }

 private:
  TestPort port_;
};

// A call that the test makes in the place of a peer, on a connection of its own. It ends at
// kDeadline, so that a member that does not end it is a failure and not a hang.
class HandCall {
 public:
  HandCall(const TestMember& to, std::string_view path);
  bool Write(const google::protobuf::MessageLite& message) {
    return call_->Write(message.SerializeAsString());
  }
  // Waits for the member to end the call.
  absl::Status Wait() { return call_->Wait(); }
  absl::Status Cancel();

 protected:
  const std::unique_ptr<Messenger> messenger_ = Messenger::Start({}).value();
  const PeerCallRef call_;
};

class HandStream : public HandCall {
 public:
  explicit HandStream(const TestMember& to) : HandCall(to, kStreamPath) {}
  HandStream(const TestMember& to, const raft::v1::Frame& first) : HandStream(to) { Write(first); }
  // Skips the frames that list neighbors. Returns false if the stream has ended.
  bool Read(raft::v1::Frame* frame);
};

raft::v1::Frame HelloFrame(uint64_t from, uint64_t to);

}  // namespace holdfast::server::test
