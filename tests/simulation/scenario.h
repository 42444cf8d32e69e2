// A written scenario: a plan, the schedules under which it runs, and what it must show. README.md
// describes the file's format.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "tests/simulation/plan.h"

namespace holdfast::simulation {

struct Scenario {
  Plan plan;
  // The seeds of the scheduler, the network and the steps that have no seed of their own.
  std::vector<uint64_t> schedules = {1, 2, 3};
  std::vector<std::string> reaches = {};  // States that each schedule must reach.
  std::vector<std::string> judges = {};   // Checks that must judge a case in each schedule.
  std::vector<std::string> allows = {};   // The figures (figures.h) that may occur.
};

// The message of an error names the file and the line.
absl::StatusOr<Scenario> ReadScenario(const std::string& path);
// Returns a text from which ReadScenario gets the same scenario.
std::string FormatScenario(const Scenario& scenario);

}  // namespace holdfast::simulation
