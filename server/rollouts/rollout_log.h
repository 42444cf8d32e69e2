// Reads and writes through the Raft log for rules and rollouts, on threads that may wait.
//
// Threads: all methods from any thread that is not the port's or the pipeline's.
#pragma once

#include <cstdint>
#include <memory>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "server/apply/feature_table.h"
#include "server/apply/state_machine.h"
#include "server/request/admission.h"
#include "server/request/errand.h"
#include "server/request/request_pipeline.h"
#include "server/rollouts/plans.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

// A write has failed only because its compares did, so it can be planned again.
absl::Status ErrOvertaken();
inline bool WasOvertaken(const absl::Status& status) { return status == ErrOvertaken(); }

class RolloutLog {
 public:
  static constexpr Caller kMember = {.kind = Caller::Kind::kMember};

  explicit RolloutLog(const MemberContext& member) : member_(member) {}

  // Ends all waits with ErrStopped, also later ones.
  void Stop() { waits_.Stop(); }
  // As Features::Require.
  absl::Status Require(const Feature& feature);

  // Returns once this member has everything that was acknowledged before.
  absl::Status CatchUp();
  // Returns the header of the response.
  absl::StatusOr<etcdserverpb::ResponseHeader> Propose(command::v1::Command command,
                                                       const Caller& caller);
  // Returns the revision. See also WasOvertaken.
  absl::StatusOr<int64_t> Write(RolloutPlan plan, const Caller& caller);
  // Plans on the newest data.
  using Plan = absl::FunctionRef<absl::StatusOr<RolloutPlan>(const RolloutPlanner&)>;
  absl::StatusOr<RolloutPlan> MakePlan(const StagedPrefix& staged, Plan plan) const;
  // REQUIRES: a proposal is waiting, and no rollout is in progress.
  absl::Status StartWaiting(const StagedPrefix& staged);

 private:
  const MemberContext member_;
  Errand waits_;
};

}  // namespace holdfast::server
