// MirrorImpl and its guards, and the store's word that lets a change past them (Changes K1).
#include <algorithm>

#include <fmt/format.h>

#include "absl/strings/ascii.h"
#include "base/strings.h"
#include "client/mirror/guards.h"
#include "client/mirror/mirror_impl.h"

namespace holdfast::internal {
namespace {

// A member keeps 256 bytes of a refusal, and a prefix that was cut short names more keys.
constexpr size_t kReportedBytesMax = 256;
constexpr size_t kPrefixInCommandMax = 64;
constexpr std::string_view kPrefixPlaceholder = "PREFIX";

// To be pasted into a shell.
std::string_view PrefixInCommand(std::string_view prefix) {
  const bool plain = prefix.size() <= kPrefixInCommandMax && !prefix.starts_with('-') &&
                     std::ranges::all_of(prefix, [](char c) {
                       return absl::ascii_isalnum(static_cast<unsigned char>(c)) ||
                              std::string_view("/_.:-").find(c) != std::string_view::npos;
                     });
  return plain ? prefix : kPrefixPlaceholder;
}

// The safe action for a rejected `head`, as a sentence to append. Empty if there is none.
std::string RevertAdvice(const Version& accepted, const Version& head, std::string_view prefix) {
  if (!head.SameHistory(accepted)) return ". Check that it is the right store";
  // An etcd has no incarnation, and no rollback.
  if (head.store.incarnation == 0 || accepted.revision == 0 ||
      head.last_change <= accepted.revision) {
    return "";
  }
  // An undo reverts one revision, so it is enough only if no other was rejected.
  if (head.change_before_last <= accepted.revision) {
    return fmt::format(". To revert: `holdfastctl undo {} {}`", head.last_change, prefix);
  }
  return fmt::format(". To revert: `holdfastctl rollback {} --to {}`", prefix, accepted.revision);
}

}  // namespace

absl::Status MirrorImpl::AskGuards(const Excused& excused) const {
  if (adopters_guard_ == nullptr) {
    return CheckChange(options_.policy, accepted_.records, head_.records, overlay_.keys(),
                       held_before_, options_.scheduler->Now(), excused,
                       !head_.SameHistory(accepted_), head_.of_store().IsEmpty());
  }
  // The operator's file alone has changed: those are his own changes.
  if (head_.layer != accepted_.layer && head_.revision == accepted_.revision &&
      head_.SameHistory(accepted_))
    return absl::OkStatus();
  return adopters_guard_(accepted_.records, head_.records, excused);
}

absl::Status MirrorImpl::CheckGuards() const {
  if (!usable_) return absl::OkStatus();
  // An acceptance holds nothing that would pass without it.
  absl::Status status = AskGuards({});
  if (!status.ok() && head_.trial != nullptr && head_.trial != accepted_.trial) {
    if (!heeds_accept()) return status;
    if (head_.trial->accept) return absl::OkStatus();
    return absl::Status(
        status.code(),
        fmt::format("{}. If intended, propose it again with --accept", base::Message(status)));
  }
  if (!status.ok() && !excuses_.excused().empty()) status = AskGuards(excuses_.excused());
  if (status.ok()) return status;
  std::string why = head_.SameHistory(accepted_) ? "" : "the store was replaced or rolled back: ";
  why += base::Message(status);
  const auto advice = [this](std::string_view word) -> std::string {
    if (adopters_guard_ != nullptr) {  // Its own message has offered the safe action.
      return heeds_accept() ? fmt::format(". Or accept it: `holdfastctl accept {}`", word) : "";
    }
    const std::string revert = RevertAdvice(accepted_, head_, word);
    if (heeds_accept())
      return fmt::format("{}. If intended: `holdfastctl accept {}`", revert, word);
    return revert +
           ". If intended: raise hold_if_deletes or hold_if_grows, or have the service mark the "
           "revision as accepted";
  };
  const std::string with_prefix = advice(PrefixInCommand(prefix()));
  why += why.size() + with_prefix.size() <= kReportedBytesMax ? with_prefix
                                                              : advice(kPrefixPlaceholder);
  return absl::Status(status.code(), why);
}

void MirrorImpl::TakeAcceptances(const v1::ReportResponse& response) {
  if (!heeds_accept()) return;
  bool news = false;
  for (const v1::Acceptance& one : response.accepted()) {
    if (one.incarnation() != head_.store.incarnation) continue;
    if (!one.prefix().starts_with(prefix()) && !prefix().starts_with(one.prefix())) continue;
    news |= excuses_.Add(
        {.last = one.last_revision(), .first = one.first_revision(), .prefix = one.prefix()});
  }
  if (!news) return;
  Build();
  excuses_.Settle(accepted_.records, head_);
  if (hold_.EndsByApproval() && !candidate_.has_value()) judged_build_ = 0;
  Consider();
}

}  // namespace holdfast::internal
