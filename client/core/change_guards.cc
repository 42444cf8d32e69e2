#include "client/core/change_guards.h"

#include <string>

#include <fmt/format.h>

#include "absl/strings/ascii.h"
#include "base/strings.h"
#include "client/core/guards.h"
#include "client/core/rollout_participant.h"

namespace holdfast::internal {
namespace {

// A member keeps only 256 bytes of a rejection's message. A command with a truncated prefix would
// apply to more keys, so a long prefix is replaced with a placeholder.
constexpr size_t kReportedBytesMax = 256;
constexpr size_t kPrefixInCommandMax = 64;
constexpr std::string_view kPrefixPlaceholder = "PREFIX";

// Returns the prefix if it can be pasted into a shell, and otherwise a placeholder.
std::string_view PrefixInCommand(std::string_view prefix) {
  const bool plain = prefix.size() <= kPrefixInCommandMax && !prefix.starts_with('-') &&
                     std::ranges::all_of(prefix, [](char c) {
                       return absl::ascii_isalnum(static_cast<unsigned char>(c)) ||
                              std::string_view("/_.:-").find(c) != std::string_view::npos;
                     });
  return plain ? prefix : kPrefixPlaceholder;
}

// Returns the safe action for a rejected `head` as a sentence to append, or an empty string. It
// names only `cause`, the revision that has exceeded a limit, because the others may be good.
std::string RevertAdvice(const Version& served, const Version& head, uint64_t cause,
                         std::string_view prefix) {
  if (!head.SameHistory(served)) return ". Check that it is the right store";
  // etcd has no incarnation, and no rollback.
  if (head.store.incarnation == 0 || served.revision == 0 || head.last_change <= served.revision) {
    return "";
  }
  if (cause == 0) return fmt::format(". To find the change: `holdfastctl history {}`", prefix);
  return fmt::format(". To revert: `holdfastctl undo {} {}`", cause, prefix);
}

}  // namespace

ChangeGuards::ChangeGuards(std::string_view prefix, const Policy* policy, const Versions* versions)
    : prefix_(prefix),
      policy_(policy),
      versions_(versions),
      snapshot_history_(policy->hold_if_grows(), DeletedShareMax(*policy)) {}

absl::Status ChangeGuards::RunGuards(const ApprovedChanges& approved, absl::Duration now) const {
  const Version& head = versions_->head();
  const Version& served = versions_->served();
  return CheckChange(*policy_, served.records, head.records, versions_->overridden_keys(),
                     snapshot_history_, now, approved, !head.SameHistory(served),
                     head.store_records().IsEmpty());
}

absl::Status ChangeGuards::Check(absl::Duration now) const {
  const Version& head = versions_->head();
  const Version& served = versions_->served();
  if (is_adopted_ && head.SameHistory(served)) return absl::OkStatus();
  // The first check ignores approvals, so that one never blocks an update that would pass without
  // it.
  absl::Status status = RunGuards({}, now);
  if (!status.ok() && head.trial != nullptr && head.trial != served.trial) {
    if (!UsesApprovals()) return status;
    if (head.trial->accept) return absl::OkStatus();
    return {status.code(),
            fmt::format("{}. If intended, propose it again with --accept", base::Message(status))};
  }
  if (!status.ok() && !approvals_.approved().empty())
    status = RunGuards(approvals_.approved(), now);
  if (status.ok()) return status;
  uint64_t cause = 0;
  if (head.SameHistory(served)) {
    const auto& ignored = versions_->overridden_keys();
    const size_t baseline = snapshot_history_.GrowthBaseline(now);
    if (served.revision >= approvals_.log_from() ||
        !(is_holding_ ||
          GapHasLargeChange(*policy_, served, head, ignored, baseline, approvals_))) {
      cause = FirstHeldRevision(*policy_, served, head, ignored, baseline, approvals_);
      if (cause == 0 && !head.store_records().IsEmpty()) return absl::OkStatus();
    }
  }
  std::string why = head.SameHistory(served) ? "" : "the store was replaced or rolled back: ";
  why += base::Message(status);
  const auto advice = [&](std::string_view shown_prefix) -> std::string {
    const std::string revert = RevertAdvice(served, head, cause, shown_prefix);
    if (UsesApprovals())
      return fmt::format("{}. If intended: `holdfastctl accept {}`", revert, shown_prefix);
    return revert +
           ". If intended: raise hold_if_deletes or hold_if_grows, or have the service mark the "
           "revision as accepted";
  };
  const std::string with_prefix = advice(PrefixInCommand(prefix_));
  why += why.size() + with_prefix.size() <= kReportedBytesMax ? with_prefix
                                                              : advice(kPrefixPlaceholder);
  return {status.code(), why};
}

bool ChangeGuards::AddApprovals(const v1::ReportResponse& response) {
  if (!UsesApprovals()) return false;
  bool has_news = false;
  for (const v1::Acceptance& one : response.accepted()) {
    if (one.incarnation() != versions_->head().store.incarnation) continue;
    if (!one.prefix().starts_with(prefix_) && !prefix_.starts_with(one.prefix())) continue;
    has_news |= approvals_.Add(
        {.last = one.last_revision(), .first = one.first_revision(), .prefix = one.prefix()});
  }
  return has_news;
}

void ChangeGuards::OnEvent(const mvccpb::Event& event, const std::optional<EntryView>& entry) {
  approvals_.OnEvent(versions_->head(), static_cast<uint64_t>(event.kv().mod_revision()),
                     event.kv().key(), BytesOf(entry), IsTemporary(entry));
}

void ChangeGuards::OnServed() {
  const Version& served = versions_->served();
  if (served.SameHistory(versions_->head())) approvals_.OnServed(served.revision);
}

void ChangeGuards::ForgetHistory(uint64_t revision) {
  waived_to_ = 0;
  ForgetApprovals();
  OnLoaded(revision);
}

}  // namespace holdfast::internal
