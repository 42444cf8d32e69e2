// Proposes the transactions for staging rules and rollouts through the Raft log, and waits for
// their results. A rule makes a prefix staged, and a rollout tries a change to that prefix on some
// clients before it commits it.
//
// Thread-safe. The methods block, so they must not be called on the threads of the client port or
// the request pipeline.
#pragma once

#include <cstdint>
#include <memory>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "server/apply/state_machine.h"
#include "server/request/admission.h"
#include "server/request/background_task.h"
#include "server/request/request_pipeline.h"
#include "server/rollouts/plans.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

// The error for a write that failed only because its compares did, and so can be planned again.
absl::Status ErrPlanConflict();
inline bool IsPlanConflict(const absl::Status& status) { return status == ErrPlanConflict(); }

class RolloutWriter {
 public:
  // The caller for writes that a member makes on its own behalf. It passes all permission checks.
  static constexpr Caller kMember = {.kind = Caller::Kind::kMember};

  explicit RolloutWriter(const MemberContext& member) : member_(member) {}

  // Makes all current and future waits return ErrStopped.
  void Stop() { waits_.Stop(); }

  // Waits until this member has applied every write that was acknowledged before the call.
  absl::Status CatchUp();
  // Proposes `command` on behalf of `caller`, and returns the header of the response. The header is
  // empty unless the command is a transaction. Returns ErrPlanConflict if its compares fail.
  absl::StatusOr<etcdserverpb::ResponseHeader> Propose(command::v1::Command command,
                                                       const Caller& caller);
  // Proposes the plan's transaction, and returns the revision that it wrote. Returns
  // ErrPlanConflict if its compares fail.
  absl::StatusOr<int64_t> Write(RolloutPlan plan, const Caller& caller);
  // MakePlan calls such a function with a planner for the newest data.
  using Plan = absl::FunctionRef<absl::StatusOr<RolloutPlan>(const RolloutPlanner&)>;
  // Returns the result of `plan` for `staged`, a prefix's rule and rollouts as read from
  // RolloutCache (rollout_cache.h). It writes nothing: pass the result to Write.
  absl::StatusOr<RolloutPlan> MakePlan(const StagedPrefix& staged, Plan plan) const;
  // Starts the rollout of the waiting proposal, the prefix's next change. It also returns OK if
  // it ends the proposal at once instead (see RolloutPlanner::Start). REQUIRES: a proposal is
  // waiting, and no rollout is in progress.
  absl::Status StartWaiting(const StagedPrefix& staged);

 private:
  const MemberContext member_;
  BackgroundTask waits_;
};

}  // namespace holdfast::server
