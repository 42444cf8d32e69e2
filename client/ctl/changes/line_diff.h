// Two texts, compared line by line for people (Changes H3). Pure.
//
// The search is that of Myers, "An O(ND) Difference Algorithm and Its Variations", cut off at a
// fixed cost: beyond it, all between the common beginning and the common end counts as replaced.
// That is longer than need be, and still right.
#pragma once

#include <cstddef>
#include <limits>
#include <string>
#include <string_view>

namespace holdfast::ctl {

// Of a longer line so much is shown: around the place where it begins to differ.
inline constexpr size_t kLineBytesShown = 400;

// The hunks of a unified diff, with nothing hidden in them (base::Legible); empty: the texts are
// equal. After `lines_max` lines, one more says how many are left out. Few values end with a
// newline, so its lack is told only where the other text has one.
std::string UnifiedDiff(std::string_view before, std::string_view after,
                        size_t lines_max = std::numeric_limits<size_t>::max());

}  // namespace holdfast::ctl
