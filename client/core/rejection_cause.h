// Describes why a mirror (a client's in-memory copy of a prefix) rejects an update and keeps
// serving its previous data, and until when. A guard is a built-in check against mass deletions and
// sudden growth, and a validator is a check from the service. A quarantine rejects changes that may
// have crashed an earlier process.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <string>
#include <string_view>

#include <fmt/format.h>

#include "absl/status/status.h"
#include "absl/time/time.h"

namespace holdfast::internal {

struct RejectionCause {
  // kSize means that the data exceeds the policy's max_bytes. kReplacedStore means that a guard
  // rejects the data of a store that was replaced or rolled back. kSlowValidator means that a
  // validator has timed out.
  enum class Reason { kSize, kQuarantine, kGuard, kReplacedStore, kValidator, kSlowValidator };
  // The values of the metric's label `reason`.
  static constexpr std::array<std::string_view, 6> kReasonNames = {
      "size", "quarantine", "guard", "replaced_store", "validator", "slow_validator"};

  Reason reason = Reason::kValidator;
  absl::Status why = {};
  // When the same update is checked again, by the scheduler's clock. If it is infinite, the
  // rejection lasts until the data changes or is approved.
  absl::Duration until = absl::InfiniteDuration();
  // For a quarantine: a quarantined key, if any, and the id of the crash that caused it.
  std::string key = {};
  uint64_t crash = 0;
  bool is_short = false;  // For a quarantine: it lasts a minute, because the crash is no repeat.

  std::string_view ReasonName() const { return kReasonNames.at(static_cast<size_t>(reason)); }
  // Returns true if an operator's approval, such as `holdfastctl accept`, can end the rejection.
  bool EndsByApproval() const {
    return reason == Reason::kGuard || reason == Reason::kReplacedStore ||
           reason == Reason::kQuarantine;
  }
  // Returns a phrase that completes a sentence such as "It is rejected". Unlike `why`, it quotes no
  // key or value.
  std::string DescribeEnd(absl::Duration now) const {
    if (until != absl::InfiniteDuration()) {
      const absl::Duration left = std::max(until - now, absl::ZeroDuration());
      return fmt::format("until it is tried again in {}",
                         absl::FormatDuration(absl::Ceil(left, absl::Seconds(1))));
    }
    if (reason == Reason::kSize) return "until the data fits into max_bytes";
    return EndsByApproval() ? "until it is approved or reverted" : "until the data is corrected";
  }
};

}  // namespace holdfast::internal
