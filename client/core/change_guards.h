// The guards of one mirror, which reject an update that deletes too many keys or grows too much.
// They compare the head, which is the newest data received, with the served version. A large change
// still passes if it is the sum of small ones, if it reverts to earlier data, if an operator has
// approved it, for example with `holdfastctl accept` (Changes K1), or if the service has called
// MarkAccepted.
//
// A mirror is a client's in-memory copy of a prefix. A history is one sequence of revisions, and a
// restore or a forced recovery starts a new one with a new id, the incarnation. The class is not
// thread-safe.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "client/core/approval_tracker.h"
#include "client/core/snapshot_history.h"
#include "client/core/versions.h"
#include "holdfast/client.pb.h"
#include "holdfast/policy.h"

namespace holdfast::internal {

class ChangeGuards {
 public:
  // `policy` has the guards' limits, and `versions` holds the mirror's head and served version. All
  // arguments must outlive this object.
  ChangeGuards(std::string_view prefix, const Policy* policy, const Versions* versions);

  // Checks whether the head may replace the served version. The error tells the operator what to
  // do. `now` is MirrorCore::Environment::now, and determines which earlier data is recent enough
  // for a revert.
  absl::Status Check(absl::Duration now) const;

  // From now on, only a replaced store is checked (Accounts U4).
  void Adopt() { is_adopted_ = true; }
  bool is_adopted() const { return is_adopted_; }

  // Returns true if approvals apply to this mirror. They never do with etcd, which has no
  // incarnation.
  bool UsesApprovals() const {
    return !policy_->ignore_accept() && versions_->head().store.incarnation != 0;
  }
  // Adds the approvals of a response. Returns false if none is new. Call ResolveApprovals
  // afterwards.
  bool AddApprovals(const v1::ReportResponse& response);
  // Approves all changes that the head has now. REQUIRES: as for ResolveApprovals.
  void ApproveHead() {
    approvals_.Add({.last = versions_->head().revision});
    ResolveApprovals();
  }
  // Matches the approvals with the changes in the head. REQUIRES: Versions::Build has run since the
  // head last changed.
  void ResolveApprovals() { approvals_.Resolve(versions_->served().records, versions_->head()); }
  // Logs a watch event that was applied to the head, so that an approval can cover it. `entry` is
  // the new record, or nullopt for a deletion.
  void OnEvent(const mvccpb::Event& event, const std::optional<EntryView>& entry);
  // Call this when a full sync replaces the head with the records at `revision`.
  void OnLoaded(uint64_t revision) { approvals_.OnLoaded(revision); }
  // Call this when the served version has changed. It drops the approvals that are no longer
  // needed.
  void OnServed();
  uint64_t newest_approval() const { return approvals_.newest_approval(); }
  // Whether a guard has rejected a change after the served data, also in an earlier process. A full
  // sync, which hides the single changes, must not end that rejection.
  bool is_holding() const { return is_holding_; }
  void set_holding(bool is_holding) { is_holding_ = is_holding; }
  void ForgetApprovals() { approvals_ = ApprovalTracker(); }

  // Lets all changes up to `revision` pass, for MarkAccepted. Check ignores this, so the caller
  // must test IsWaived first.
  void WaiveUpTo(uint64_t revision) { waived_to_ = std::max(waived_to_, revision); }
  bool IsWaived(uint64_t revision) const { return revision != 0 && revision <= waived_to_; }
  // Forgets all approvals and WaiveUpTo, because the head has moved to this revision of another
  // history.
  void ForgetHistory(uint64_t revision);

  // Returns the summaries of recently served snapshots, by which the guards recognize a revert.
  SnapshotHistory& snapshot_history() { return snapshot_history_; }

 private:
  absl::Status RunGuards(const ApprovedChanges& approved, absl::Duration now) const;

  const std::string_view prefix_;
  const Policy* const policy_;
  const Versions* const versions_;
  bool is_adopted_ = false;
  ApprovalTracker approvals_;
  uint64_t waived_to_ = 0;
  bool is_holding_ = false;
  SnapshotHistory snapshot_history_;
};

}  // namespace holdfast::internal
