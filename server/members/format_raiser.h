// Moves the cluster's stores to format 3 once every member agrees (Store V1). Only the leader
// asks; the command may be proposed twice, and by several members.
//
// Threads: one of its own, which ends once this member's store has that format.
#pragma once

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/members/level_check.h"
#include "server/request/answer.h"
#include "server/request/errand.h"
#include "server/request/request_pipeline.h"

namespace holdfast::server {

class FormatRaiser {
 public:
  // Between two looks at whether this member leads, and at first between two rounds of asking.
  static constexpr absl::Duration kPauseMin = absl::Milliseconds(100);
  static constexpr absl::Duration kPauseMax = absl::Seconds(5);

  // What is pointed at outlives this. REQUIRES: this member does not have --store-format=2.
  FormatRaiser(const MemberIds& ids, const raft::RaftNode* node, const KvStateMachine* machine,
               RequestPipeline* pipeline, Messenger* messenger);
  ~FormatRaiser() { Stop(); }
  FormatRaiser(const FormatRaiser&) = delete;
  FormatRaiser& operator=(const FormatRaiser&) = delete;

  // Idempotent. The pipeline may still call back afterwards.
  void Stop();

 private:
  void Run();
  absl::Status Raise();

  const raft::RaftNode* const node_;
  const KvStateMachine* const machine_;
  RequestPipeline* const pipeline_;
  // Not the one that users wait for: a round takes seconds while a member is silent.
  LevelCheck check_;
  Errand errand_;
};

}  // namespace holdfast::server
