// Adds up the results of many runs, and prints them.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "tests/simulation/figures.h"
#include "tests/simulation/runner.h"

namespace holdfast::simulation {

class BatchSummary {
 public:
  void Add(const RunResult& result);
  void Print() const;
  // Describes each state that no run has reached, and each check that has judged nothing.
  std::vector<std::string> Gaps() const;
  // Describes each figure that has exceeded its ceiling.
  std::vector<std::string> ExceededCeilings() const;
  uint64_t runs() const { return runs_; }

 private:
  struct Finding {
    uint64_t runs = 0;
    uint64_t first_seed = 0;
    double cpu_seconds = 0;  // The batch's CPU time when this was first found.
  };

  void PrintChecks() const;
  void PrintFigures() const;
  // Returns how often the figure has occurred, and in how many cases.
  std::pair<uint64_t, uint64_t> TotalsOf(const Figure& figure) const;

  uint64_t runs_ = 0;
  double cpu_seconds_ = 0;
  double virtual_seconds_ = 0;
  std::map<std::string, uint64_t> states_;
  std::map<std::string, uint64_t> counts_;
  std::map<std::string_view, std::vector<uint64_t>> figure_seeds_;
  CaseCounts cases_;
  std::map<std::string, Finding> findings_;
};

// Prints the run's story or trace, its violations, and the command that replays it.
void PrintRun(const RunResult& result, bool with_logs);
// Prints the run as a scenario that tests for this violation or state.
void PrintAsScenario(const RunResult& result, const std::string& name);

}  // namespace holdfast::simulation
