// Counts outcomes that no guarantee rules out, but that must stay rare. The cluster cannot tell
// whether a change is harmful, whereas the simulation can.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace holdfast::simulation {

// A batch fails if a figure's share of its cases exceeds the ceiling. A scenario fails at a single
// occurrence, unless it allows the figure.
struct Figure {
  std::string_view name;
  double ceiling_percent = 0;

  // Counts one case.
  void Add(bool occurs) const;
  // Returns the counter (report.h) of the cases in which it occurs, or of the others.
  std::string CounterName(bool occurs) const;
};

inline constexpr Figure kHarmfulChangeStays = {"harmful-change-stays", 9};
inline constexpr Figure kHarmfulChangeIsCommitted = {"harmful-change-is-committed", 12};
inline constexpr Figure kHarmlessChangeIsStopped = {"harmless-change-is-stopped", 10};
// More than two processes of a service, in one trial or in all trials of the same change.
inline constexpr Figure kTrialHarmsMany = {"trial-harms-many", 4};
// Under a rule with a required check that detects the harm. The first three leave such rules out.
inline constexpr Figure kHarmfulChangePassesCheck = {"harmful-change-passes-check", 0};
inline constexpr Figure kHarmlessChangeFailsCheck = {"harmless-change-fails-check", 20};

const std::vector<Figure>& AllFigures();
// Returns null if there is no such figure.
const Figure* FindFigure(std::string_view name);

}  // namespace holdfast::simulation
