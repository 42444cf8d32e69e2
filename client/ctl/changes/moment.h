// A state of the store as people name it: a revision, a time, or "now" (Changes H3).
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "holdfast/changes.pb.h"

namespace holdfast::ctl {

// "4711", "now", "2025-11-18T11:20:00Z", "2025-11-18 12:20 +01:00", "10m", "2 hours ago"; in any
// letter case. What is so long ago counts from `now`. A time without a zone has two readings, and
// is InvalidArgument like everything else; the text says why.
absl::StatusOr<v1::Moment> ParseMoment(std::string_view text, absl::Time now);

// In UTC, as one word, and to the millisecond: so ParseMoment makes of a revision's time a moment
// that has this revision in it.
std::string TimeText(int64_t unix_ms);

}  // namespace holdfast::ctl
