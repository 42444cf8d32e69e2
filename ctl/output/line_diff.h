// Compares two texts line by line, and formats the result as a unified diff, for the commands that
// show how a value has changed (Changes H3). Does no I/O.
//
// The algorithm is from Myers, "An O(ND) Difference Algorithm and Its Variations", with a fixed
// limit on its cost. Beyond that limit, everything between the common beginning and the common end
// is shown as replaced. Such a diff is longer than necessary, but still correct.
#pragma once

#include <cstddef>
#include <limits>
#include <string>
#include <string_view>

namespace holdfast::ctl {

// A longer line is cut to this many bytes around its first difference.
inline constexpr size_t kLineBytesShown = 400;

// Returns the hunks of a unified diff, or "" if the texts are equal. Invisible characters are
// escaped (base::Legible). After `lines_max` lines, one more line says how many were omitted. Few
// values end with a newline, so a missing one is reported only if the other text has one.
std::string UnifiedDiff(std::string_view before, std::string_view after,
                        size_t lines_max = std::numeric_limits<size_t>::max());

}  // namespace holdfast::ctl
