#include "tests/simulation/runner.h"

#include <fcntl.h>
#include <fmt/ranges.h>
#include <spawn.h>
#include <sys/resource.h>
#include <sys/statfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <csignal>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <numeric>
#include <sstream>
#include <utility>

#include "absl/strings/str_split.h"
#include "absl/time/time.h"
#include "base/check.h"
#include "tests/simulation/scenario.h"
#include "tests/simulation/world.h"

namespace holdfast::simulation {
namespace {

constexpr char kReportFile[] = "report";
// Drawn plans take this way too, so that a printed scenario gives exactly the same run.
constexpr char kPlanFile[] = "plan.toml";
constexpr char kMemoryDirectory[] = "/dev/shm";
constexpr uint64_t kScratchBytesMin = uint64_t{1} << 30;
// Shrinking stops after this much CPU time, and returns the smallest run so far.
constexpr double kShrinkCpuSecondsMax = 90;

volatile std::sig_atomic_t ending_signal = 0;

// Prefers a directory in memory, because a run syncs thousands of times, and only the virtual time
// of a sync matters.
std::string MakeScratchDirectory() {
  struct statfs disk = {};
  const bool has_space =
      statfs(kMemoryDirectory, &disk) == 0 && disk.f_bavail * disk.f_bsize >= kScratchBytesMin;
  std::string path =
      (has_space ? kMemoryDirectory : std::filesystem::temp_directory_path().string()) +
      "/holdfast-sim-XXXXXX";
  CHECK(mkdtemp(path.data()) != nullptr);
  return path;
}

// Returns the lines that are not part of the report, such as that of a failed CHECK.
std::string ReadReport(const std::string& path, RunResult& result) {
  std::string other;
  std::ifstream file(path);
  for (std::string line; std::getline(file, line);) {
    const size_t tab = line.find('\t');
    const std::string kind = line.substr(0, tab);
    const std::string text = line.substr(tab + 1);
    if (kind == kStoryLine) result.story.push_back(text);
    if (kind == kStoryLine || kind == kLogLine) {
      result.trace.push_back(text);
    } else if (kind == kStateLine) {
      result.states.push_back(text);
    } else if (kind == kCountLine) {
      result.counts.push_back(text);
    } else if (kind == kViolationLine) {
      const std::string name = text.substr(0, text.find('\t'));
      result.violations[name] = text.substr(name.size() + 1);
    } else if (kind == kCasesLine) {
      const std::vector<std::string> fields = absl::StrSplit(text, '\t');
      result.cases[{fields.at(0), fields.at(1)}] = std::stoull(fields.at(2));
    } else if (kind == kEndLine) {
      std::istringstream(text) >> result.digest >> result.virtual_seconds;
    } else {
      result.trace.push_back(line);
      other += "\n" + line;
    }
  }
  return other;
}

void PrintStackAndDie(int signal_number) {
  PrintStack();
  std::signal(signal_number, SIG_DFL);
  std::raise(signal_number);
}

}  // namespace

std::vector<std::string> RunRequest::Arguments() const {
  std::vector<std::string> arguments = {"--seed", std::to_string(seed)};
  if (steps.has_value())
    arguments.push_back(steps->empty() ? "--steps=none"
                                       : fmt::format("--steps={}", fmt::join(*steps, ",")));
  if (!source.empty()) arguments.push_back(source);
  return arguments;
}

Plan RunRequest::SelectedPlan() const {
  Plan selected = {plan.settings, {}};
  Dice dice(seed);
  for (size_t number = 0; number < plan.steps.size(); ++number) {
    Step step = plan.steps[number];
    step.seed = step.seed.value_or(dice.Below(kStepSeeds));
    if (!steps.has_value() || std::ranges::binary_search(*steps, number))
      selected.steps.push_back(step);
  }
  return selected;
}

// The runs' files are in memory, so they must not outlive an interruption.
Runner::Runner() {
  struct sigaction action = {};
  action.sa_handler = [](int number) { ending_signal = number; };
  for (const int number : {SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGPIPE})
    sigaction(number, &action, nullptr);
}

void Runner::KillAll() {
  for (const auto& [pid, run] : std::exchange(running_, {})) {
    kill(pid, SIGKILL);
    while (waitpid(pid, nullptr, 0) < 0 && errno == EINTR) {
    }
    std::error_code ignored;
    std::filesystem::remove_all(run.directory, ignored);
  }
}

// Starts a new program instead of forking, so that the state of this process cannot affect the run.
void Runner::Start(const RunRequest& request) {
  const std::string directory = MakeScratchDirectory();
  std::ofstream(directory + "/" + kPlanFile)
      << FormatScenario({.plan = request.SelectedPlan(), .schedules = {request.seed}});
  std::vector<std::string> words = {"holdfast-store-sim", "--in-this-process"};
  std::vector<char*> argv(words.size() + 1);
  std::ranges::transform(words, argv.begin(), [](std::string& word) { return word.data(); });
  std::string zone = "TZ=UTC";
  const std::array<char*, 2> environment = {zone.data(), nullptr};
  posix_spawn_file_actions_t actions;
  posix_spawn_file_actions_init(&actions);
  posix_spawn_file_actions_addchdir_np(&actions, directory.c_str());
  posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
  posix_spawn_file_actions_addopen(&actions, STDOUT_FILENO, kReportFile,
                                   O_WRONLY | O_CREAT | O_APPEND, 0600);
  posix_spawn_file_actions_adddup2(&actions, STDOUT_FILENO, STDERR_FILENO);
  posix_spawn_file_actions_addclosefrom_np(&actions, STDERR_FILENO + 1);
  pid_t pid = 0;
  CHECK(posix_spawn(&pid, "/proc/self/exe", &actions, nullptr, argv.data(), environment.data()) ==
        0);
  posix_spawn_file_actions_destroy(&actions);
  running_[pid] = {request, directory};
}

std::optional<RunResult> Runner::Finish() {
  int status = 0;
  rusage usage = {};
  const pid_t pid = ending_signal == 0 ? wait4(-1, &status, 0, &usage) : -1;
  if (ending_signal != 0) {
    if (pid > 0) std::filesystem::remove_all(running_.extract(pid).mapped().directory);
    KillAll();
    return std::nullopt;
  }
  const auto run = running_.extract(pid);
  CHECK(!run.empty());
  RunResult result;
  result.request = run.mapped().request;
  result.cpu_seconds = absl::ToDoubleSeconds(absl::DurationFromTimeval(usage.ru_utime) +
                                             absl::DurationFromTimeval(usage.ru_stime));
  const std::string other = ReadReport(run.mapped().directory + "/" + kReportFile, result);
  if (status != 0) {
    result.violations["crash"] =
        (WIFSIGNALED(status) ? strsignal(WTERMSIG(status))
                             : fmt::format("exit code {}", WEXITSTATUS(status))) +
        other;
  }
  std::filesystem::remove_all(run.mapped().directory);
  return result;
}

RunResult RunOnce(const RunRequest& request) {
  Runner runner;
  runner.Start(request);
  std::optional<RunResult> result = runner.Finish();
  ExitIfInterrupted();
  return std::move(result).value_or(RunResult());
}

void ExitIfInterrupted() {
  if (ending_signal == 0) return;
  std::fflush(stdout);
  std::signal(ending_signal, SIG_DFL);
  std::raise(ending_signal);
}

// Tries without each half of the steps, then each quarter, and so on down to single steps.
RunResult Shrink(RunResult failed, const std::string& violation) {
  std::vector<size_t> steps(failed.request.plan.steps.size());
  std::iota(steps.begin(), steps.end(), 0);
  steps = failed.request.steps.value_or(steps);
  double cpu_seconds = 0;
  for (size_t width = (steps.size() + 1) / 2; width > 0; width = width == 1 ? 0 : (width + 1) / 2) {
    for (size_t at = 0; at < steps.size() && cpu_seconds < kShrinkCpuSecondsMax;) {
      std::vector<size_t> fewer = steps;
      fewer.erase(fewer.begin() + at, fewer.begin() + std::min(at + width, steps.size()));
      RunResult tried =
          RunOnce({failed.request.seed, failed.request.plan, failed.request.source, fewer});
      cpu_seconds += tried.cpu_seconds;
      if (tried.Shows(violation)) {
        steps = std::move(fewer);
        failed = std::move(tried);
      } else {
        at += width;
      }
    }
  }
  return failed;
}

void RunInThisProcess() {
  const rlimit cpu = {kRunCpuSecondsMax, kRunCpuSecondsMax + 5};
  const rlimit no_core = {0, 0};
  rlimit files = {};
  getrlimit(RLIMIT_NOFILE, &files);
  files.rlim_cur = files.rlim_max;
  // These calls fail only where the limits are already lower.
  setrlimit(RLIMIT_CPU, &cpu);
  setrlimit(RLIMIT_CORE, &no_core);
  setrlimit(RLIMIT_NOFILE, &files);
  for (const int number : {SIGSEGV, SIGABRT, SIGBUS, SIGXCPU})
    std::signal(number, PrintStackAndDie);
  const absl::StatusOr<Scenario> scenario = ReadScenario(kPlanFile);
  CHECK_MSG(scenario.ok(), scenario.status().ToString());
  RunPlan(scenario->schedules.front(), scenario->plan);
}

}  // namespace holdfast::simulation
