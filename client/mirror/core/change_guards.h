// The guards of one mirror against large changes, with what lets a change pass them: a revert to
// earlier data, an approval in the store (Changes K1), and the service's MarkAccepted.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "client/mirror/core/versions.h"
#include "client/mirror/excuses.h"
#include "client/mirror/held_before.h"
#include "holdfast/client.pb.h"
#include "holdfast/policy.h"

namespace holdfast::internal {

class ChangeGuards {
 public:
  // All arguments outlive it.
  ChangeGuards(std::string_view prefix, const Policy* policy, const Versions* versions);

  // Whether the head may follow the served version. The error tells the operator what to do.
  absl::Status Check(absl::Duration now) const;

  // A reader in this library replaces the policy's guards with its own rule, a pure function.
  void Adopt(Guard rule) { adopted_rule_ = std::move(rule); }
  const Guard& adopted_rule() const { return adopted_rule_; }
  bool is_adopted() const { return adopted_rule_ != nullptr; }

  // Approvals. An etcd has no incarnation, and no approvals.
  bool HeedsApprovals() const {
    return !policy_->ignore_accept() && versions_->head().store.incarnation != 0;
  }
  // Returns false if none is new. Call Settle afterwards.
  bool TakeApprovals(const v1::ReportResponse& response);
  // REQUIRES: the head is built.
  void Settle() { excuses_.Settle(versions_->served().records, versions_->head()); }
  void OnEvent(const mvccpb::Event& event, const std::optional<EntryView>& entry);
  void OnLoaded(uint64_t revision) { excuses_.OnLoaded(revision); }
  void OnServed();
  void ForgetApprovals() { excuses_ = Excuses(); }

  // MarkAccepted.
  void WaiveUpTo(uint64_t revision) { waived_to_ = std::max(waived_to_, revision); }
  bool IsWaived(uint64_t revision) const { return revision != 0 && revision <= waived_to_; }
  // The head is now at this revision of another history.
  void ForgetHistory(uint64_t revision);

  // Reverts.
  HeldBefore& earlier_data() { return held_before_; }

 private:
  absl::Status Ask(const Excused& excused, absl::Duration now) const;

  const std::string_view prefix_;
  const Policy* const policy_;
  const Versions* const versions_;
  Guard adopted_rule_;
  Excuses excuses_;
  uint64_t waived_to_ = 0;
  HeldBefore held_before_;
};

}  // namespace holdfast::internal
