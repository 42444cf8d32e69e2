#include "client/mirror/denial_tracker.h"

#include <algorithm>
#include <ranges>

namespace holdfast::internal {

void DenialTracker::Record(size_t member, Response response, absl::Duration now) {
  if (!members_.contains(member)) return;
  std::optional<Run>& run = members_[member];
  const absl::Duration first = run.has_value() && run->response == response ? run->first : now;
  run = Run{response, first, now};
}

void DenialTracker::SetPresent(size_t member, bool is_present) {
  members_.erase(member);
  if (is_present) members_.emplace(member, std::nullopt);
}

void DenialTracker::Clear() { std::ranges::fill(std::views::values(members_), std::nullopt); }

bool DenialTracker::LongEnough(const std::optional<Run>& run) const {
  return run.has_value() && run->response == Response::kDenied && run->last - run->first >= after_;
}

bool DenialTracker::IsConfirmed() const {
  std::optional<absl::Duration> due;
  for (const std::optional<Run>& run : std::views::values(members_)) {
    if (LongEnough(run)) due = std::max(due, std::optional(run->first + after_));
  }
  return due.has_value() &&
         std::ranges::all_of(std::views::values(members_), [&](const std::optional<Run>& run) {
           // An unreachable member counts only if it was tried recently, because it may be back.
           return LongEnough(run) ||
                  (run.has_value() && run->response == Response::kUnreachable && run->last >= due);
         });
}

bool DenialTracker::ShouldAskOthers(size_t member) const {
  return (members_.contains(member) && LongEnough(members_.at(member))) ||
         std::ranges::any_of(std::views::values(members_),
                             [](const auto& run) { return !run.has_value(); });
}

}  // namespace holdfast::internal
