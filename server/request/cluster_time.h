// The time that the voters' wall clocks give together, by which keys expire (Expiry E3).
#pragma once

#include "absl/time/time.h"

namespace holdfast::server {

// Clocks that differ by more than this disagree, and a TTL then cannot be converted to an expiry
// time.
inline constexpr absl::Duration kClockDisagreementMax = absl::Seconds(60);

// The two bounds are equal if there is an odd number of voters and all of them have reported their
// clocks.
struct ClusterTime {
  // A majority's clocks have passed this time, so it decides when expired keys are deleted.
  absl::Time earliest;
  absl::Time latest;  // A majority's clocks have not passed this time, so TTLs are counted from it.
  // By how much `latest` may be too early because replies were slow. It is added to each TTL.
  absl::Duration may_lag_by = absl::ZeroDuration();

  bool IsAgreed() const { return latest - earliest <= kClockDisagreementMax; }
};

}  // namespace holdfast::server
