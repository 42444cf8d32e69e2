// Runs seeds, each in a real process of its own, and reads what they report.
#pragma once

#include <sys/types.h>

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace holdfast::simulation {

// A process that has used this much processor time is taken to hang.
inline constexpr int kRunCpuSecondsMax = 60;

struct RunRequest {
  uint64_t seed = 0;
  // The numbers of the plan's steps that are run. Absent: all of them.
  std::optional<std::vector<size_t>> steps;
  bool benchmark = false;

  std::vector<std::string> Arguments() const;
};

struct RunResult {
  RunRequest request;
  // Their names and descriptions. A crash of the process is the violation "crash".
  std::map<std::string, std::string> violations;
  std::vector<std::string> states;
  std::vector<std::string> counts;
  std::vector<std::string> story;
  std::vector<std::string> trace;  // The story, and the logs of all programs.
  uint64_t digest = 0;
  double virtual_seconds = 0;
  double cpu_seconds = 0;

  bool Shows(const std::string& violation_or_state) const {
    return violations.contains(violation_or_state) ||
           std::ranges::count(states, violation_or_state) > 0;
  }
};

class Runner {
 public:
  Runner();
  ~Runner() { KillAll(); }
  Runner(const Runner&) = delete;
  Runner& operator=(const Runner&) = delete;

  void Start(const RunRequest& request);
  size_t running() const { return running_.size(); }
  // Waits for any run. After a signal that asks this program to end, it kills them all and returns
  // nothing. REQUIRES: one is running.
  std::optional<RunResult> Finish();

 private:
  struct Running {
    RunRequest request;
    std::string directory;
  };

  void KillAll();

  std::map<pid_t, Running> running_;
};

void ExitIfInterrupted();
RunResult RunOnce(const RunRequest& request);
// Removes steps for as long as the run still ends in that violation.
RunResult Shrink(RunResult failed, const std::string& violation);
// What the process of one run does, in the current directory.
[[noreturn]] void RunInThisProcess(const RunRequest& request);

}  // namespace holdfast::simulation
