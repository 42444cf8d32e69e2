// holdfast-store-sim runs the whole store in virtual time, from seeds. README.md in this directory
// describes it.
//
// It exits with 0 if it found no violation, with 1 if it found one, and with 2 for wrong
// arguments.
#include <fmt/ranges.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cmath>
#include <cstdio>
#include <deque>

#include "absl/strings/numbers.h"
#include "absl/strings/str_split.h"
#include "absl/time/clock.h"
#include "base/rng.h"
#include "base/strings.h"
#include "client/mirror/mirror_log.h"
#include "tests/simulation/plan.h"
#include "tests/simulation/runner.h"
#include "tests/simulation/scenario_runs.h"
#include "tests/simulation/summary.h"

namespace holdfast::simulation {
namespace {

constexpr int kExitViolation = 1;
constexpr int kExitUsage = 2;
constexpr uint64_t kFreshSeedsEnd = 1'000'000'000;
// A batch of at least this many seeds has to reach every state, and judge a case of every check.
constexpr uint64_t kLongBatchSeeds = 1000;
constexpr char kReplayDiffers[] = "replay-differs";

struct Options {
  std::optional<uint64_t> seed;
  std::optional<std::string> steps;
  std::optional<uint64_t> first;
  std::optional<uint64_t> count;
  std::optional<double> minutes;
  std::string violation;
  std::string theme;
  std::vector<std::string> scenarios;
  size_t jobs = 1;
  uint64_t replay_every = 20;
  bool trace = false;
  bool list = false;
  bool require_coverage = false;
  bool no_shrink = false;
  bool until_failure = false;
  bool benchmark = false;
  bool in_this_process = false;
};

RunRequest RequestOfSeed(uint64_t seed, const Options& options) {
  return {.seed = seed,
          .plan = DrawPlan(seed, options.benchmark),
          .source = options.benchmark ? "--benchmark" : ""};
}

class Batch {
 public:
  explicit Batch(const Options& options)
      : options_(options),
        first_(options.first.value_or(1 + base::RandomSeed() % kFreshSeedsEnd)),
        count_(options.count.value_or(options.minutes.has_value() ? UINT64_MAX : 100)) {}

  int Run() {
    fmt::print("seeds from {} on\n", first_);
    RunSeeds();
    summary_.Print();
    ExitIfInterrupted();
    if (failure_.has_value()) {
      const std::string name = failure_->violations.begin()->first;
      const bool shrinks = !options_.no_shrink && name != kReplayDiffers;
      const RunResult shown = shrinks ? Shrink(*failure_, name) : *failure_;
      PrintRun(shown, /*with_logs=*/false);
      if (shrinks) PrintAsScenario(shown, name);
      return kExitViolation;
    }
    std::vector<std::string> problems = summary_.ExceededCeilings();
    if (IsLong() || options_.require_coverage)
      std::ranges::copy(summary_.Gaps(), std::back_inserter(problems));
    for (const std::string& problem : problems) fmt::print("FAILED: {}\n", problem);
    if (!problems.empty()) return kExitViolation;
    fmt::print("{} seeds, no violation; {} were replayed\n", summary_.runs(), replayed_);
    return 0;
  }

 private:
  bool IsLong() const {
    return summary_.runs() >= kLongBatchSeeds && options_.theme.empty() && !options_.benchmark;
  }

  void RunSeeds() {
    const absl::Time end =
        options_.minutes ? absl::Now() + absl::Minutes(*options_.minutes) : absl::InfiniteFuture();
    Runner runner;
    for (uint64_t started = 0; !(options_.until_failure && failure_.has_value());) {
      if (runner.running() < options_.jobs && !replays_.empty()) {
        runner.Start(RequestOfSeed(replays_.front(), options_));
        replays_.pop_front();
      } else if (runner.running() < options_.jobs && started < count_ &&
                 (started == 0 || absl::Now() < end)) {
        runner.Start(RequestOfSeed(NextSeed(), options_));
        ++started;
      } else if (runner.running() > 0) {
        std::optional<RunResult> result = runner.Finish();
        if (!result.has_value()) return;
        AddResult(*std::move(result));
      } else {
        return;
      }
    }
  }

  uint64_t NextSeed() {
    const auto theme = [this] {
      return kThemeNames.at(static_cast<size_t>(DrawPlan(next_, false).settings.theme));
    };
    while (!options_.theme.empty() && options_.theme != theme()) ++next_;
    return next_++;
  }

  void AddResult(RunResult result) {
    const uint64_t seed = result.request.seed;
    if (const auto earlier = digests_.extract(seed)) {
      ++replayed_;
      if (earlier.mapped() == result.digest) return;
      result.violations = {{kReplayDiffers, "the same seed gave another trace"}};
    } else {
      summary_.Add(result);
      if (options_.replay_every != 0 && seed % options_.replay_every == 0) {
        digests_[seed] = result.digest;
        replays_.push_back(seed);
      }
    }
    for (const auto& [name, text] : result.violations) {
      fmt::print("seed {}: {}: {}\n", seed, name, text.substr(0, text.find("\n/")));
    }
    std::fflush(stdout);
    if (!failure_.has_value() && !result.violations.empty()) failure_ = std::move(result);
  }

  const Options options_;
  const uint64_t first_;
  const uint64_t count_;
  uint64_t next_ = first_;
  uint64_t replayed_ = 0;
  BatchSummary summary_;
  std::map<uint64_t, uint64_t> digests_;  // The trace digests of the seeds that are to be replayed.
  std::deque<uint64_t> replays_;
  std::optional<RunResult> failure_;
};

void DeclareOptions(CLI::App& app, Options& options) {
  CLI::Option* const seed =
      app.add_option("--seed", options.seed, "Run this seed, and print its story");
  app.add_option("--steps", options.steps,
                 "Run only these steps of the seed, such as 0,3,7, or none")
      ->needs(seed);
  app.add_flag("--trace", options.trace, "Print the programs' logs too")->needs(seed);
  app.add_option("--shrink", options.violation,
                 "Remove the steps that this violation, figure or state does not need, and print a "
                 "scenario")
      ->needs(seed);
  app.add_option("--first", options.first, "The first seed of a batch; default: a random one")
      ->excludes(seed);
  app.add_option("--count", options.count, "The number of seeds; default: 100")
      ->excludes(seed)
      ->check(CLI::PositiveNumber);
  app.add_option("--minutes", options.minutes, "Start no seed after this time")->excludes(seed);
  app.add_option("--theme", options.theme, "Run only the seeds that are mostly about this")
      ->excludes(seed)
      ->check(CLI::IsMember(std::vector<std::string>(kThemeNames.begin(), kThemeNames.end() - 1)));
  app.add_option("--jobs", options.jobs, "The number of seeds that run at once; default: 1")
      ->check(CLI::Range(1, 1024));
  app.add_option("--replay-every", options.replay_every,
                 "Run every Nth seed twice; 0: none; default: 20");
  app.add_flag("--until-failure", options.until_failure, "End the batch at its first failure");
  app.add_flag("--no-shrink", options.no_shrink,
               "Print the batch's first failure with all its steps");
  app.add_flag("--benchmark", options.benchmark,
               "Run three members, five mirrors and one client, without faults");
  app.add_flag("--require-coverage", options.require_coverage,
               "Fail if a state is never reached or a check judges nothing, as a long batch does")
      ->excludes(seed);
  app.add_option("--scenario", options.scenarios,
                 "Run these scenario files, or all in these directories; with --seed, print the "
                 "story of that schedule")
      ->check(CLI::ExistingPath)
      ->excludes("--first", "--count", "--minutes", "--theme", "--benchmark", "--require-coverage");
  app.add_flag("--list", options.list, "List all that a scenario can name");
  app.add_flag("--in-this-process", options.in_this_process)->group("");
}

// Returns false if `text` does not list steps of the plan in rising order.
bool ParseSteps(const std::string& text, RunRequest& request) {
  const size_t count = request.plan.steps.size();
  std::vector<size_t>& steps = request.steps.emplace();
  if (text == "none") return true;
  for (const auto word : absl::StrSplit(text, ',')) {
    size_t step = 0;
    if (!absl::SimpleAtoi(word, &step) || step >= count ||
        (!steps.empty() && step <= steps.back())) {
      fmt::print(stderr, "--steps needs rising numbers below {}, separated by commas\n", count);
      return false;
    }
    steps.push_back(step);
  }
  return true;
}

int RunAndPrint(RunRequest request, const Options& options, const Scenario& scenario = {}) {
  if (options.steps.has_value() && !ParseSteps(*options.steps, request)) return kExitUsage;
  RunResult result = RunOnce(request);
  if (result.Shows(options.violation)) {
    result = Shrink(result, options.violation);
  } else if (!options.violation.empty()) {
    fmt::print(stderr, "this run does not end in {}\n", options.violation);
    return kExitUsage;
  }
  // The expectations are about the whole scenario, and not about some of its steps.
  const std::vector<std::string> unmet =
      UnmetExpectations(result.request.steps.has_value() ? Scenario() : scenario, result);
  PrintRun(result, options.trace);
  for (const std::string& problem : unmet) fmt::print("FAILED: {}\n", problem);
  fmt::print("{:.0f} virtual seconds in {:.2f} CPU seconds; trace {:016x}\n",
             result.virtual_seconds, result.cpu_seconds, result.digest);
  if (!options.violation.empty()) PrintAsScenario(result, options.violation);
  return result.violations.empty() && unmet.empty() ? 0 : kExitViolation;
}

int RunScenarios(const Options& options) {
  const auto scenarios = ReadScenarios(options.scenarios);
  if (!scenarios.ok() || (options.seed.has_value() && scenarios->size() > 1)) {
    fmt::print(
        stderr, "{}\n",
        scenarios.ok() ? "--seed needs a single scenario" : base::Message(scenarios.status()));
    return kExitUsage;
  }
  bool passed = true;
  for (const auto& [path, scenario] : *scenarios) {
    if (options.seed.has_value())
      return RunAndPrint({*options.seed, scenario.plan, "--scenario=" + path}, options, scenario);
    passed = RunScenario(path, scenario, options.jobs) && passed;
    if (!passed && options.until_failure) break;
  }
  return passed ? 0 : kExitViolation;
}

int Main(int argc, char** argv) {
  CLI::App app(
      "Runs members, clients, agents and an operator in virtual time, and checks the guarantees.");
  Options options;
  DeclareOptions(app, options);
  try {
    app.parse(argc, argv);
  } catch (const CLI::ParseError& error) {
    return app.exit(error) == 0 ? 0 : kExitUsage;
  }
  if (options.minutes.has_value() && !(*options.minutes > 0 && std::isfinite(*options.minutes))) {
    fmt::print(stderr, "--minutes needs a number above 0\n");
    return kExitUsage;
  }
  if (options.in_this_process) RunInThisProcess();
  if (options.list) {
    PrintScenarioNames();
    return 0;
  }
  if (!options.scenarios.empty()) return RunScenarios(options);
  if (options.seed.has_value()) return RunAndPrint(RequestOfSeed(*options.seed, options), options);
  return Batch(options).Run();
}

}  // namespace
}  // namespace holdfast::simulation

// NOLINTNEXTLINE(bugprone-exception-escape): only if memory or the scratch directory fails
int main(int argc, char** argv) {
  holdfast::internal::SetLogDescriptor(-1);
  return holdfast::simulation::Main(argc, argv);
}
