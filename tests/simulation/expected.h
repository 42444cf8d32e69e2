// The violations that the product is known to commit. They are counted, and do not fail a run.
// Whoever fixes one removes it here, and from "Known gaps" in docs/reference/guarantees.md.
#pragma once

#include <algorithm>
#include <array>
#include <string_view>

namespace holdfast::simulation {

inline constexpr auto kExpectedViolations = std::to_array<std::string_view>({
    "G3/trial-ends-unrelated-watch",
    "G6/revert-undoes-revocation",
    "G7/wrong-clock-revives-key",
    "G9/failed-content-is-tried-again",
    "G9/hanging-service-passes",
    "G9/other-reader-passes-change",
    "G9/other-reader-replaces-crashed-one",
    "G10/earlier-harm-stops-change",
    "G10/failing-job-stops-change",
    "G10/one-accident-stops-change",
    "G10/repair-cannot-roll-out",
    "G10/restarts-stop-change",
    "G11/apply-commits-a-mixture",
    "G11/command-without-effect-is-overruled",
    "G11/halt-after-compaction-succeeds",
    "G11/halt-stops-another-rollout",
    "G14/history-outgrows-its-limit",
});

inline bool IsExpected(std::string_view violation) {
  return std::ranges::count(kExpectedViolations, violation) > 0;
}

}  // namespace holdfast::simulation
