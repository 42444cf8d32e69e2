// Asks every member whether its program knows a level, before the data is raised to it (Auth G1).
// Every feature that raises a level asks here, so this also enforces --store-format=2 (Store V2).
//
// Nothing is remembered: a member that said yes yesterday may run an older program today. Even so
// the answer only keeps the cluster from shutting out members that it needs. What keeps the data
// from an old program that comes a moment later is the transport (server/peers/peer_transport.h).
//
// Threads: all; one of its own, from the first Check on. Whoever comes during a round shares the
// next one. A round takes a linearizable read and `ask_timeout` at most.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <thread>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "replication/raft_node.h"
#include "server/apply/level.h"
#include "server/apply/state_machine.h"
#include "server/request/answer.h"
#include "server/request/request_pipeline.h"

namespace holdfast::server {

class Messenger;

class LevelCheck {
 public:
  static constexpr size_t kWaitingMax = 10000;
  // To connect, and for PeerMemberService::kReadWaitMax; below the 5 s that etcdctl waits.
  static constexpr absl::Duration kAskTimeout = absl::Seconds(3);

  // What is pointed at outlives this. `agreed_level` is this member's own answer: see AgreedLevel.
  LevelCheck(const MemberIds& ids, const raft::RaftNode* node, const KvStateMachine* machine,
             RequestPipeline* pipeline, Messenger* messenger, uint32_t agreed_level,
             absl::Duration ask_timeout = kAskTimeout);
  ~LevelCheck() { Stop(); }

  // Never blocks. `done` once, on the thread of this class, or at once with ErrTooManyRequests or
  // ErrStopped. OK: every member, learners too, has said since this call that it knows `level`;
  // or a majority of the voters, if that is enough, and nobody that it does not.
  // FailedPrecondition: names the members to upgrade, to start, or to restart without
  // --store-format=2. Else the error of the read, such as ErrNoLeader.
  using Done = absl::AnyInvocable<void(absl::Status) &&>;
  void Check(uint32_t level, Consent consent, Done done);

  // Every `done` has been called when it returns. Idempotent; from one thread, and not from a
  // `done`.
  void Stop();

 private:
  struct State;  // shared with the callback of the read, which may come after Stop
  struct Offer {
    uint32_t level = 0;
    bool keeps_format = false;  // It has --store-format=2. Older releases do not report that.
  };
  using Levels = std::map<NodeId, Offer>;  // of those who answered

  void Run();
  absl::Status AwaitRead();
  absl::StatusOr<Levels> AskAll();
  absl::Status Judge(uint32_t level, Consent consent, const Levels& said) const;

  const MemberIds ids_;
  const raft::RaftNode* const node_;
  const KvStateMachine* const machine_;
  RequestPipeline* const pipeline_;
  Messenger* const messenger_;
  const uint32_t agreed_level_;
  const absl::Duration ask_timeout_;
  const std::shared_ptr<State> state_;
  std::thread thread_;
};

}  // namespace holdfast::server
