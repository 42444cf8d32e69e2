// The transactions that set rules and move rollouts on (Rollout S3, S8). Nothing is written here,
// and no clock is read. Each one compares the records that it was made from, so of two members that
// plan the same step only one succeeds.
//
// Errors: what the caller is told, or the disk's. Threads: any.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "etcd/rpc.pb.h"
#include "holdfast/command.pb.h"
#include "server/apply/revocations.h"
#include "server/rollouts/board.h"
#include "server/rollouts/failed_changes.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// Of the values that a change replaces, which a revert has to write in one revision.
inline constexpr size_t kRevertBytesMax = size_t{8} << 20;

struct RolloutPlan {
  etcdserverpb::TxnRequest txn;
  command::v1::Note note;
  command::v1::Staging staging = command::v1::ROLLOUT_STEP;
  v1::Rollout record;  // that it stores, if any
};

class RolloutPlanner {
 public:
  // `view` is not older than `staged`. Both outlive this. `now_ms` is for people only.
  RolloutPlanner(const storage::MvccStore::View& view, const StagedPrefix& staged,
                 uint64_t incarnation, int64_t now_ms)
      : view_(view), staged_(staged), incarnation_(incarnation), now_ms_(now_ms) {}

  // REQUIRES of these two: a proposal is waiting.
  // It may also end the proposal at once. REQUIRES: no rollout is in progress.
  absl::StatusOr<RolloutPlan> Start(bool even_if_failed = false) const;
  RolloutPlan DropWaiting(std::string_view why) const;

  // REQUIRES: there is a record.
  RolloutPlan ForgetFailures(const ChangeSet& retried) const;

  // REQUIRES of the rest: a rollout is in progress.
  RolloutPlan Update(const v1::Rollout& next) const;
  // `state` is HALTED, or COMMITTED for one that was being watched.
  RolloutPlan End(v1::Rollout::State state, std::string_view outcome,
                  Blame blame = Blame::kNone) const;
  // A push has its reason, and is not watched afterwards. Aborted: CheckKeys fails.
  absl::StatusOr<RolloutPlan> Commit(std::string_view push_reason = {},
                                     std::string_view caveat = {}) const;
  // Keys that are `held`, that the record lists as credentials, or that were changed after the
  // commit stay as they are. If the revert is impossible, the rollout ends as COMMITTED.
  absl::StatusOr<RolloutPlan> Revert(std::string_view why, Blame blame, Revocations held) const;
  // Takes keys out of a committed change, so that a revert leaves them alone.
  RolloutPlan Release(const std::vector<std::string>& keys, std::string_view why) const;
  // Aborted, with the key and its author, if a key of the change was written since it started, or
  // if the waiting proposal would restore one.
  absl::Status CheckKeys() const;

 private:
  RolloutPlan Store(v1::Rollout record) const;
  RolloutPlan Conclude(v1::Rollout record, v1::Rollout::State state,
                       std::string_view outcome) const;
  absl::Status CheckNotRestored() const;
  absl::Status AddOwnAcceptance(RolloutPlan* plan) const;
  // Names a write to one of the keys that no rollout has made. Empty: the history has none.
  absl::StatusOr<std::string> DescribeChangeSince(const ChangeSet& changes, int64_t since) const;

  const storage::MvccStore::View& view_;
  const StagedPrefix& staged_;
  const uint64_t incarnation_;
  const int64_t now_ms_;
};

// REQUIRES: `rule` is complete. `state` is of `view`, or older.
absl::StatusOr<RolloutPlan> PlanSetRule(const StagingState& state, const v1::Rule& rule);
RolloutPlan PlanRemoveRule(const StagedPrefix& staged);
// Before the cluster level rises: FailedPrecondition if a client has stored a key where rules and
// rollouts are kept.
absl::Status CheckNoForeignKeys(const storage::MvccStore::View& view);

}  // namespace holdfast::server
