// Builds the transactions that set the rules of staged prefixes and advance their rollouts (Rollout
// S3, S8). A staged rollout tries a change on some mirrors (clients' local copies of a prefix)
// before it commits it. A rule makes a prefix staged and sets the steps of that trial. A proposal
// is a change that waits for its rollout. After the commit, a rollout is watched for a while, and
// reverted if mirrors fail. This code writes nothing and reads no clock. Each transaction compares
// the records that it was planned from, so if two members plan the same step, only one succeeds.
//
// An error is either one for the caller of the RPC or a disk error. Thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "etcd/rpc.pb.h"
#include "holdfast/command.pb.h"
#include "server/apply/credential_prefixes.h"
#include "server/rollouts/failed_changes.h"
#include "server/rollouts/rollout_cache.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// The limit on the total size of what a change replaces or deletes, because a revert has to write
// it all in one revision. RolloutPlanner::Start halts a proposal that exceeds it.
inline constexpr size_t kRevertBytesMax = size_t{8} << 20;

// A transaction to propose, with its revision metadata (`note`).
struct RolloutPlan {
  etcdserverpb::TxnRequest txn;
  command::v1::Note note;
  // ROLLOUT_END lets the transaction pass the NOSPACE alarm.
  command::v1::Staging staging = command::v1::ROLLOUT_STEP;
  v1::Rollout record;  // The rollout record that the transaction stores, if any.
};

// Plans the next transaction for one staged prefix.
class RolloutPlanner {
 public:
  // `staged` holds the prefix's rule, its current rollout and its waiting proposal. `view` must not
  // be older than `staged`, and both must outlive this object. `now_ms` is used only for timestamps
  // that people read. `incarnation` is the cluster's current one, an id that a restore or a forced
  // recovery changes. A proposal from another incarnation is halted.
  RolloutPlanner(const storage::MvccStore::View& view, const StagedPrefix& staged,
                 uint64_t incarnation, int64_t now_ms)
      : view_(view), staged_(staged), incarnation_(incarnation), now_ms_(now_ms) {}

  // Starts the trial of the waiting proposal, or ends the proposal at once if it cannot or need not
  // be tried. With `even_if_failed`, it also starts a change that has failed before.
  // REQUIRES: a proposal is waiting, and no rollout is in progress.
  absl::StatusOr<RolloutPlan> Start(bool even_if_failed = false) const;
  // Discards the waiting proposal, and records `why` as the reason for the operator. Without a
  // reason, it ends as UNCHANGED. REQUIRES: a proposal is waiting.
  absl::StatusOr<RolloutPlan> DropWaiting(std::string_view why,
                                          ChangeFault fault = ChangeFault::kNone) const;

  // Returns the part of the waiting proposal that differs from the stored keys.
  // REQUIRES: a proposal is waiting.
  absl::StatusOr<ChangeSet> WaitingDifferences() const;
  // The same for any changes.
  absl::StatusOr<ChangeSet> DifferencesOf(const ChangeSet& changes) const;
  // Returns why Start would halt a proposal with these differences, or an empty string. `record`
  // has the prefix's failures, and the proposal's `accept`.
  absl::StatusOr<std::string> WhyNotTried(const ChangeSet& differences, const v1::Rollout& record,
                                          bool is_push = false) const;
  // Describes a write to one of the keys after the revision `since`, other than by a rollout.
  // Returns an empty string if the history has none.
  absl::StatusOr<std::string> DescribeChangeSince(const ChangeSet& changes, int64_t since) const;

  // This and all following methods require that a rollout is in progress.
  //
  // Stores `next` as the rollout's record. This one also works for a rollout that has ended.
  RolloutPlan Update(const v1::Rollout& next) const;
  // Ends the rollout. `state` is HALTED, or COMMITTED for a rollout that was being watched after
  // its commit. `outcome` is the reason for the operator. Unless `fault` is kNone, the change is
  // remembered as failed or suspected. `evidence` is what a halted trial has shown.
  RolloutPlan End(v1::Rollout::State state, std::string_view outcome,
                  ChangeFault fault = ChangeFault::kNone, std::string_view evidence = {}) const;
  // Writes the change for all readers. A non-empty `push_reason` makes this a push, an emergency
  // commit that is not watched afterwards. `caveat` records what the trial has not verified.
  // `evidence` records what it has shown, and `working_services` is stored for the watch time.
  // Returns Aborted if CheckKeys fails, or if the transaction would be too large.
  absl::StatusOr<RolloutPlan> Commit(std::string_view push_reason = {},
                                     std::string_view caveat = {},
                                     std::span<const uint32_t> working_services = {},
                                     std::string_view evidence = {}) const;
  // Restores the values from before the commit. It skips keys that are under `credential_prefixes`,
  // that the record lists as credentials, or that were changed after the commit. If the revert is
  // impossible, the rollout ends as COMMITTED. Credentials are keys that a client mirrors with a
  // fail-closed policy or as user accounts. `why` and `fault` are as `outcome` and `fault` in End.
  absl::StatusOr<RolloutPlan> Revert(std::string_view why, ChangeFault fault,
                                     CredentialPrefixes credential_prefixes) const;
  // Removes keys from a committed change, so that a revert leaves them alone. `keys` must be
  // distinct keys of the change. If they are all of them, the rollout ends as COMMITTED with the
  // reason `why`.
  RolloutPlan ExcludeKeys(const std::vector<std::string>& keys, std::string_view why) const;
  // Returns Aborted if a key of the change was written after the rollout started, or if the waiting
  // proposal would restore one. The message names the key and its author.
  absl::Status CheckKeys() const;

 private:
  RolloutPlan Store(v1::Rollout record) const;
  RolloutPlan Conclude(v1::Rollout record, v1::Rollout::State state,
                       std::string_view outcome) const;
  absl::Status CheckNotRestored() const;
  absl::Status AddOwnApproval(RolloutPlan* plan) const;

  const storage::MvccStore::View& view_;
  const StagedPrefix& staged_;
  const uint64_t incarnation_;
  const int64_t now_ms_;
};

// Plans the creation or replacement of a rule. The transaction fails if any rule is newer than
// `state`. Returns FailedPrecondition if the prefix overlaps that of another rule, and
// ResourceExhausted if there would be more than kRulesMax (256) rules. REQUIRES: CompleteRule
// (rules.h) has validated `rule` and filled in its defaults.
absl::StatusOr<RolloutPlan> PlanSetRule(const StagingState& state, const v1::Rule& rule);
// Plans the removal of a rule, together with its rollout record and any waiting proposal.
RolloutPlan PlanRemoveRule(const StagedPrefix& staged);
}  // namespace holdfast::server
