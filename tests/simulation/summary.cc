#include "tests/simulation/summary.h"

#include <fmt/ranges.h>

#include <set>

#include "tests/simulation/figures.h"
#include "tests/simulation/judge.h"
#include "tests/simulation/report.h"
#include "tests/simulation/scenario.h"

namespace holdfast::simulation {
namespace {

constexpr size_t kFigureSeedsShown = 40;
// A batch with fewer cases counts as if it had this many, so that chance does not fail it.
constexpr uint64_t kFigureCasesMin = 300;

}  // namespace

void BatchSummary::Add(const RunResult& result) {
  ++runs_;
  cpu_seconds_ += result.cpu_seconds;
  virtual_seconds_ += result.virtual_seconds;
  for (const std::string& state : result.states) ++states_[state];
  for (const std::string& figure : result.counts) ++counts_[figure];
  for (const auto& [key, count] : result.cases) cases_[key] += count;
  for (const auto& [name, text] : result.violations)
    ++findings_.try_emplace(name, Finding{0, result.request.seed, cpu_seconds_}).first->second.runs;
  for (const Figure& figure : AllFigures()) {
    if (result.Shows(std::string(figure.name)))
      figure_seeds_[figure.name].push_back(result.request.seed);
  }
}

void BatchSummary::PrintChecks() const {
  fmt::print("\n{:>9} {:>9}  check, and its excuses\n", "judged", "excused");
  for (const std::string_view check : CheckNames()) {
    uint64_t judged = 0;
    uint64_t excused = 0;
    std::string excuses;
    for (const auto& [key, count] : cases_) {
      if (key.first != check) continue;
      (key.second.empty() ? judged : excused) += count;
      if (!key.second.empty()) excuses += fmt::format("{:19}    {}\n", count, key.second);
    }
    fmt::print("{:9} {:9}  {}\n{}", judged, excused, check, excuses);
  }
}

std::pair<uint64_t, uint64_t> BatchSummary::TotalsOf(const Figure& figure) const {
  const auto count = [&](bool occurs) {
    const auto found = counts_.find(figure.CounterName(occurs));
    return found == counts_.end() ? 0 : found->second;
  };
  return {count(true), count(true) + count(false)};
}

void BatchSummary::PrintFigures() const {
  fmt::print("\n{:>6}  {:>6}  {:>7}  figure, and its first seeds\n", "count", "cases", "ceiling");
  for (const Figure& figure : AllFigures()) {
    const auto [count, cases] = TotalsOf(figure);
    std::vector<uint64_t> seeds;
    if (figure_seeds_.contains(figure.name)) seeds = figure_seeds_.at(figure.name);
    seeds.resize(std::min(seeds.size(), kFigureSeedsShown));
    fmt::print("{:6}  {:6}  {:5} %  {} {}\n", count, cases, figure.ceiling_percent, figure.name,
               seeds);
  }
}

std::vector<std::string> BatchSummary::ExceededCeilings() const {
  std::vector<std::string> exceeded;
  for (const Figure& figure : AllFigures()) {
    const auto [count, cases] = TotalsOf(figure);
    const auto base = static_cast<double>(std::max(cases, kFigureCasesMin));
    if (100 * static_cast<double>(count) > figure.ceiling_percent * base) {
      exceeded.push_back(fmt::format("{} has occurred in {} of {} cases, and its ceiling is {} %",
                                     figure.name, count, cases, figure.ceiling_percent));
    }
  }
  return exceeded;
}

void BatchSummary::Print() const {
  fmt::print("\n{:>6}  state\n", "runs");
  for (const std::string_view name : std::set(State::Names().begin(), State::Names().end())) {
    const auto found = states_.find(std::string(name));
    fmt::print("{:6}  {}\n", found == states_.end() ? 0 : found->second, name);
  }
  PrintChecks();
  fmt::print("\n{:>6}  counter\n", "count");
  for (const auto& [counter, count] : counts_) {
    if (FindFigure(counter.substr(0, counter.find(':'))) == nullptr)
      fmt::print("{:6}  {}\n", count, counter);
  }
  PrintFigures();
  fmt::print("\n{:>6}  {:>10}  {:>11}  violation\n", "runs", "first seed", "CPU seconds");
  for (const auto& [name, finding] : findings_) {
    fmt::print("{:6}  {:10}  {:11.1f}  {}\n", finding.runs, finding.first_seed, finding.cpu_seconds,
               name);
  }
  fmt::print("\n{:.0f} virtual seconds in {:.1f} CPU seconds, {:.0f} for each\n", virtual_seconds_,
             cpu_seconds_, virtual_seconds_ / cpu_seconds_);
}

std::vector<std::string> BatchSummary::Gaps() const {
  std::vector<std::string> gaps;
  for (const std::string_view state : State::Names()) {
    if (!states_.contains(std::string(state)))
      gaps.push_back(fmt::format("no run has reached '{}'", state));
  }
  for (const std::string_view check : CheckNames()) {
    if (!cases_.contains({std::string(check), ""}))
      gaps.push_back(fmt::format("{} has judged nothing", check));
  }
  return gaps;
}

void PrintRun(const RunResult& result, bool with_logs) {
  fmt::print("seed {}: {}\n", result.request.seed, result.request.plan.settings.ToString());
  for (const std::string& line : with_logs ? result.trace : result.story) fmt::print("{}\n", line);
  for (const auto& [name, text] : result.violations) fmt::print("FAILED: {}: {}\n", name, text);
  fmt::print("replay: ./dev sim {}\n", fmt::join(result.request.Arguments(), " "));
}

void PrintAsScenario(const RunResult& result, const std::string& name) {
  const uint64_t seed = result.request.seed;
  Scenario scenario = {.plan = result.request.SelectedPlan(),
                       .schedules = {seed, seed + 1, seed + 2}};
  const std::string check = name.substr(0, name.find('/', name.find('/') + 1));
  if (FindFigure(name) != nullptr) {
    scenario.judges = {name};
  } else if (CheckNames().contains(check)) {
    scenario.judges = {check};
  } else if (!result.violations.contains(name)) {
    scenario.reaches = {name};
  } else {
    scenario.judges = {"G13/operator-hangs"};  // It is judged when a run reaches its end.
  }
  fmt::print(
      "\n# Save the rest of this output in tests/simulation/scenarios/ to keep it as a test.\n{}",
      FormatScenario(scenario));
}

}  // namespace holdfast::simulation
