// Runs seeds of the simulation, each in a real process of its own, and reads their reports. A seed
// determines a run's plan (plan.h): its settings and its timed steps, such as faults.
#pragma once

#include <sys/types.h>

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "tests/simulation/plan.h"

namespace holdfast::simulation {

// A run that has used this much CPU time is considered to hang, and RLIMIT_CPU ends its process.
inline constexpr int kRunCpuSecondsMax = 60;

struct RunRequest {
  uint64_t seed = 0;
  Plan plan;
  // The flag that selects the plan, or an empty string if it is drawn from the seed.
  std::string source = {};
  // The indices in Plan::steps of the steps to run. If it is absent, all steps run.
  std::optional<std::vector<size_t>> steps = {};

  // Returns the plan with only `steps`, each of which has a seed.
  Plan SelectedPlan() const;

  // Returns the command-line flags that select this run.
  std::vector<std::string> Arguments() const;
};

// The numbers of cases by check and excuse. The excuse is empty for those that were judged.
using CaseCounts = std::map<std::pair<std::string, std::string>, uint64_t>;

struct RunResult {
  RunRequest request;
  // Maps each violation's name to its description. A crash of the process is the violation "crash".
  std::map<std::string, std::string> violations;
  CaseCounts cases;
  std::vector<std::string> states;  // The situations that the run has covered.
  std::vector<std::string> counts;  // A counter's name for each time that it was incremented.
  std::vector<std::string> story;   // A readable log of what happened.
  std::vector<std::string> trace;   // The story, and the logs of all programs.
  uint64_t digest = 0;              // Two runs with the same digest behaved identically.
  double virtual_seconds = 0;
  double cpu_seconds = 0;

  // A figure (figures.h) that has occurred counts like a violation.
  bool Shows(const std::string& violation_or_state) const {
    return violations.contains(violation_or_state) ||
           std::ranges::count(counts, violation_or_state + ": yes") > 0 ||
           std::ranges::count(states, violation_or_state) > 0;
  }
};

// Runs any number of seeds in parallel. Only one thread may use it, and the program must have no
// other child processes.
class Runner {
 public:
  // Installs handlers for SIGINT, SIGTERM, SIGHUP, SIGQUIT and SIGPIPE, which stay installed.
  Runner();
  ~Runner() { KillAll(); }
  Runner(const Runner&) = delete;
  Runner& operator=(const Runner&) = delete;

  void Start(const RunRequest& request);
  size_t running() const { return running_.size(); }
  // Waits until any run ends, and returns its result. After a signal that asks this program to
  // exit, it kills all runs and returns nullopt. REQUIRES: at least one run is in progress.
  std::optional<RunResult> Finish();

 private:
  struct Running {
    RunRequest request;
    std::string directory;
  };

  void KillAll();

  std::map<pid_t, Running> running_;
};

// If a Runner has caught a signal, ends this program with that signal. Call it after the runs have
// been killed.
void ExitIfInterrupted();
// Runs one request, and waits for its result.
RunResult RunOnce(const RunRequest& request);
// Removes steps from a failed run for as long as it still ends in `violation`. Returns the smallest
// such run that it finds in about 90 s of CPU time.
RunResult Shrink(RunResult failed, const std::string& violation);
// The main function of a run's process. It works in the current directory, where Runner has left
// its plan.
[[noreturn]] void RunInThisProcess();

}  // namespace holdfast::simulation
