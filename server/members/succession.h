// Ends a store that --force-new-cluster has replaced, as soon as the old and the new one can reach
// each other (docs/internals/recovery.md).
//
// The member that was forced tells the members that it gave up, until each has answered. An old
// member also learns it when it dials the new store (server/peers/peer_transport.h). It then
// refuses clients, writes a marker that prevents its next start, tells its own peers, and stops.
//
//   DIR/given-up   a line "INCARNATION MEMBER UNIX-TIME URL" for each peer URL that was given up
//   DIR/replaced   this member belongs to a store that was replaced
//
// Threads: all. It has a thread of its own only while there is somebody to tell.
#pragma once

#include <cstdint>
#include <functional>
#include <mutex>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "holdfast/raft.pb.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/request/answer.h"
#include "server/request/errand.h"

namespace holdfast::server {

class Messenger;

// Called by --force-new-cluster once the new incarnation is in the log. `old`: the members before.
absl::Status NoteGivenUp(const std::string& data_dir, uint64_t incarnation,
                         const raft::Membership& old, NodeId self);
// FailedPrecondition, with what the operator can do, if this member has stood down.
absl::Status CheckNotReplaced(const std::string& data_dir);

class Succession {
 public:
  static constexpr absl::Duration kTellEvery = absl::Milliseconds(500);
  static constexpr absl::Duration kTellTimeout = absl::Seconds(2);
  // After this an address has probably gone to somebody else.
  static constexpr absl::Duration kTellFor = absl::Hours(30 * 24);

  struct Options {
    std::string data_dir;
    std::function<void()> refuse_clients;
    std::function<void()> stop;  // It must not block.
  };
  // What is pointed at outlives this, and this outlives the messenger's Stop.
  Succession(Options options, const MemberIds& ids, const raft::RaftNode* node,
             const KvStateMachine* machine, Messenger* messenger);
  ~Succession() { Stop(); }
  Succession(const Succession&) = delete;
  Succession& operator=(const Succession&) = delete;

  // This member's store was replaced. Does not block; only the first call counts.
  void StandDown();
  void Stop();

 private:
  struct Notice {
    uint64_t incarnation = 0;
    NodeId to;
    std::string url;
    NodeId relayed_by;
  };

  absl::Status OnNotice(const raft::v1::ReplacedRequest& request);
  // Returns those that have not answered.
  std::vector<Notice> Tell(const std::vector<Notice>& notices) const;
  void TellPeersAndStop();

  const Options options_;
  const MemberIds ids_;
  const raft::RaftNode* const node_;
  const KvStateMachine* const machine_;
  Messenger* const messenger_;
  std::mutex mutex_;
  bool ending_ = false;  // under mutex_: standing down or stopped
  Errand telling_;
  Errand standing_down_;
};

}  // namespace holdfast::server
