// The time that the wall clocks of the voters give together (Expiry E3).
#pragma once

#include "absl/time/time.h"

namespace holdfast::server {

// Clocks that differ by more than this disagree, so that a TTL cannot be counted.
inline constexpr absl::Duration kClockDoubtMax = absl::Seconds(60);

// The two are equal if every voter of an odd number has been heard.
struct ClusterTime {
  absl::Time earliest;  // A majority's clocks have passed it, so keys are deleted by it.
  absl::Time latest;    // A majority's clocks have not passed it, so TTLs are counted from it.

  bool IsAgreed() const { return latest - earliest <= kClockDoubtMax; }
};

}  // namespace holdfast::server
