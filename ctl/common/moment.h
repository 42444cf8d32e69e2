// Parses and formats a moment, which is how a user names a state of the store: by a revision, by a
// time, or as "now" (Changes H3).
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "holdfast/changes.pb.h"

namespace holdfast::ctl {

// Parses text such as "4711", "now", "2025-11-18T11:20:00Z", "2025-11-18 12:20 +01:00", "10m" or
// "2 hours ago", in any letter case. A relative time counts back from `now`. Returns
// InvalidArgument with the reason for anything else, including a time without a zone, which is
// ambiguous.
absl::StatusOr<v1::Moment> ParseMoment(std::string_view text, absl::Time now);

// Formats a time in UTC, without spaces. It includes the milliseconds, so that parsing a revision's
// time with ParseMoment gives a moment that includes that revision.
std::string TimeText(int64_t unix_ms);

}  // namespace holdfast::ctl
