#include "tests/simulation/figures.h"

#include <algorithm>

#include "tests/simulation/report.h"

namespace holdfast::simulation {

void Figure::Add(bool occurs) const {
  if (occurs) LogStory("counts {}", name);
  Count(CounterName(occurs));
}

std::string Figure::CounterName(bool occurs) const {
  return fmt::format("{}: {}", name, occurs ? "yes" : "no");
}

const std::vector<Figure>& AllFigures() {
  static const std::vector<Figure> kAll = {kHarmfulChangeStays,       kHarmfulChangeIsCommitted,
                                           kHarmlessChangeIsStopped,  kTrialHarmsMany,
                                           kHarmfulChangePassesCheck, kHarmlessChangeFailsCheck};
  return kAll;
}

const Figure* FindFigure(std::string_view name) {
  const auto found = std::ranges::find(AllFigures(), name, &Figure::name);
  return found != AllFigures().end() ? &*found : nullptr;
}

}  // namespace holdfast::simulation
