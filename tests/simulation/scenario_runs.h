// Runs written scenarios, and compares the results with their expectations.
#pragma once

#include <cstddef>
#include <map>
#include <string>
#include <vector>

#include "tests/simulation/runner.h"
#include "tests/simulation/scenario.h"

namespace holdfast::simulation {

// Returns the scenarios by path. A directory stands for all files in it.
absl::StatusOr<std::map<std::string, Scenario>> ReadScenarios(
    const std::vector<std::string>& paths);
// Returns a message for each of `reaches` and `judges` that the run does not meet.
std::vector<std::string> UnmetExpectations(const Scenario& scenario, const RunResult& result);
// Runs each schedule, `jobs` at a time, and prints the outcome. Returns whether it has passed.
bool RunScenario(const std::string& path, const Scenario& scenario, size_t jobs);
// Prints the settings, steps, states, checks and figures that a scenario can name.
void PrintScenarioNames();

}  // namespace holdfast::simulation
