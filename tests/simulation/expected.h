// The violations that the product is known to commit. They are counted, and do not fail a run.
// Whoever fixes one removes it here, and from "Known gaps" in docs/reference/guarantees.md.
#pragma once

#include <algorithm>
#include <array>
#include <string_view>

namespace holdfast::simulation {

inline constexpr auto kExpectedViolations = std::to_array<std::string_view>({
    "G7/wrong-clock-revives-key",
    "G14/history-outgrows-its-limit",
});

inline bool IsExpected(std::string_view violation) {
  return std::ranges::count(kExpectedViolations, violation) > 0;
}

}  // namespace holdfast::simulation
