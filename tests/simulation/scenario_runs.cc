#include "tests/simulation/scenario_runs.h"

#include <fmt/ranges.h>

#include <cstdio>
#include <filesystem>
#include <set>

#include "tests/simulation/figures.h"
#include "tests/simulation/judge.h"
#include "tests/simulation/report.h"
#include "tests/simulation/runner.h"

namespace holdfast::simulation {
namespace {

// Returns what the step lacks in this plan, without which it would do nothing or raise a false
// alarm. Shrinking produces such plans on purpose, so only written ones are checked.
std::string UnmetNeedOf(const Step& step, const Plan& plan) {
  const auto is_one_of = [&](const std::set<std::string>& names) {
    return names.contains(step.name);
  };
  const auto count = [&](const char* name) {
    return std::ranges::count(plan.steps, name, &Step::name);
  };
  const auto service_of = [](const Step& one) {
    return StepKinds().at(one.name).WithDefaults(one.options).Text("service");
  };
  const auto deploys_it = [&](const Step& other) {
    return other.name == "DeployService" && service_of(other) == service_of(step);
  };
  if (is_one_of(
          {"StartAgent", "StartLoginService", "EditTable", "GrowAndApprove", "SetClockWrong"}) &&
      count(step.name.c_str()) > 1)
    return "to be the only such step";
  if (step.options.contains("command") &&
      std::ranges::count(step.options.at("command"), '\'') % 2 != 0)
    return "a closing quote in its command";
  if (is_one_of({"RestartAgent", "StartWorker", "StartFollower", "OverrideAtAgent"}) &&
      count("StartAgent") == 0)
    return "StartAgent";
  if (is_one_of({"MoveWrongClock"}) && count("SetClockWrong") == 0) return "SetClockWrong";
  if (is_one_of({"MakeLoginCacheReadOnly"}) && count("StartLoginService") == 0)
    return "StartLoginService";
  if (is_one_of({"DisturbMachine", "ReturnAfterGrowth", "StartSmokeCheck"}) &&
      std::ranges::none_of(plan.steps, deploys_it))
    return fmt::format("a deployed service '{}'", service_of(step));
  if (is_one_of({"KillService", "RestartService", "RebootService", "ExitWithoutClose",
                 "ResetServiceConnections", "OverrideValue"}) &&
      count("StartApplication") + count("StartIdleService") + count("StartFailingJob") +
              count("StartGateway") ==
          0)
    return "StartApplication, or another service of services.cc";
  if (is_one_of({"HaltRollout", "HurryRollout", "HurryBadChange", "ProposeGrowth"}) &&
      !plan.settings.staged)
    return "the setting staged = true";
  if (is_one_of({"LoseDisk", "DamageDisk", "FailDisk", "ReplaceMachine", "ForceNewCluster",
                 "ForceStandby", "ForceLaggard", "ForceAnotherSurvivor", "RestoreAfterForce",
                 "RevertDisks", "RevertOneDisk", "RevertDisksAfterForce",
                 "SaveSnapshotDuringRebuild", "SqueezeOneDisk", "SetClockWrong",
                 "OutliveEndpoint"}) &&
      plan.settings.members < 3)
    return "at least three members";
  return "";
}

}  // namespace

std::vector<std::string> UnmetExpectations(const Scenario& scenario, const RunResult& result) {
  std::vector<std::string> problems;
  for (const std::string& state : scenario.reaches) {
    if (!result.Shows(state)) problems.push_back(fmt::format("'{}' was not reached", state));
  }
  for (const std::string& check : scenario.judges) {
    const Figure* const figure = FindFigure(check);
    const bool has_case =
        figure == nullptr ? result.cases.contains({check, ""})
                          : result.Shows(check) ||
                                std::ranges::count(result.counts, figure->CounterName(false)) > 0;
    if (!has_case) problems.push_back(check + " has judged nothing");
  }
  return problems;
}

absl::StatusOr<std::map<std::string, Scenario>> ReadScenarios(
    const std::vector<std::string>& paths) {
  std::set<std::string> files;
  for (const std::string& path : paths) {
    if (!std::filesystem::is_directory(path)) {
      files.insert(path);
      continue;
    }
    if (std::filesystem::is_empty(path)) return absl::NotFoundError(path + " has no scenarios");
    for (const auto& entry : std::filesystem::directory_iterator(path)) files.insert(entry.path());
  }
  std::map<std::string, Scenario> scenarios;
  for (const std::string& file : files) {
    absl::StatusOr<Scenario> scenario = ReadScenario(file);
    if (!scenario.ok()) return scenario.status();
    for (const Step& step : scenario->plan.steps) {
      const std::string need = UnmetNeedOf(step, scenario->plan);
      if (!need.empty())
        return absl::InvalidArgumentError(fmt::format("{}: {} needs {}", file, step.name, need));
    }
    if (scenario->judges.empty() && scenario->reaches.empty() &&
        std::ranges::count(scenario->plan.steps, "RunCommand", &Step::name) == 0) {
      return absl::InvalidArgumentError(file + ": it expects nothing; name a check under 'judges'");
    }
    scenarios[file] = *std::move(scenario);
  }
  return scenarios;
}

bool RunScenario(const std::string& path, const Scenario& scenario, size_t jobs) {
  bool passed = true;
  double cpu_seconds = 0;
  Runner runner;
  for (auto next = scenario.schedules.begin();
       next != scenario.schedules.end() || runner.running() > 0;) {
    if (next != scenario.schedules.end() && runner.running() < jobs) {
      runner.Start({.seed = *next++, .plan = scenario.plan, .source = "--scenario=" + path});
      continue;
    }
    const RunResult result = runner.Finish().value_or(RunResult());
    ExitIfInterrupted();
    cpu_seconds += result.cpu_seconds;
    std::vector<std::string> problems = UnmetExpectations(scenario, result);
    for (const Figure& figure : AllFigures()) {
      const std::string name(figure.name);
      if (result.Shows(name) && std::ranges::count(scenario.allows, name) == 0)
        problems.push_back(name + " has occurred, and the scenario does not allow it");
    }
    for (const auto& [name, text] : result.violations)
      problems.push_back(fmt::format("{}: {}", name, text));
    if (problems.empty()) continue;
    passed = false;
    for (const std::string& problem : problems)
      fmt::print("seed {}: {}\n", result.request.seed, problem);
    fmt::print("replay: ./dev sim {}\n", fmt::join(result.request.Arguments(), " "));
  }
  fmt::print("{}: {} ({:.1f} CPU seconds)\n", passed ? "passed" : "FAILED", path, cpu_seconds);
  std::fflush(stdout);
  return passed;
}

void PrintScenarioNames() {
  fmt::print("settings (see plan.h):\n  members\n  length\n  probation\n  harm_kind={}\n",
             fmt::join(kHarmKindNames, "|"));
  for (const auto& [name, flag] : SettingFlags()) fmt::print("  {}=false|true\n", name);
  fmt::print("\nsteps, with their options and defaults (see steps.h):\n");
  for (const auto& [name, kind] : StepKinds()) {
    fmt::print("  {}{}{}{}{}\n", name, kind.options.empty() ? "" : " ", kind.options,
               kind.needs.empty() ? "" : "; needs ", kind.needs);
  }
  fmt::print("\nreaches:\n  {}\n",
             fmt::join(std::set(State::Names().begin(), State::Names().end()), "\n  "));
  fmt::print("\njudges:\n  {}\n\nfigures, for judges and allows:\n",
             fmt::join(CheckNames(), "\n  "));
  for (const Figure& figure : AllFigures()) fmt::print("  {}\n", figure.name);
}

}  // namespace holdfast::simulation
