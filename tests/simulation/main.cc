// holdfast-store-sim runs the whole store in virtual time, from seeds. README.md in this directory
// describes it.
//
// It exits with 0 if it found no violation, with 1 if it found one, and with 2 for wrong arguments.
#include <fmt/ranges.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cmath>
#include <cstdio>
#include <deque>
#include <set>

#include "absl/strings/numbers.h"
#include "absl/strings/str_split.h"
#include "absl/time/clock.h"
#include "base/rng.h"
#include "tests/simulation/plan.h"
#include "tests/simulation/report.h"
#include "tests/simulation/runner.h"

namespace holdfast::simulation {
namespace {

constexpr int kExitViolation = 1;
constexpr int kExitUsage = 2;
constexpr uint64_t kFreshSeedsEnd = 1'000'000'000;
// A batch of at least this many seeds has to reach every state.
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
  size_t jobs = 1;
  uint64_t replay_every = 20;
  bool trace = false;
  bool no_shrink = false;
  bool until_failure = false;
  bool benchmark = false;
  bool in_this_process = false;
};

void PrintRun(const RunResult& result, bool with_logs) {
  fmt::print("seed {}: {}\n", result.request.seed,
             DrawPlan(result.request.seed, result.request.benchmark).settings.ToString());
  for (const std::string& line : with_logs ? result.trace : result.story) fmt::print("{}\n", line);
  for (const auto& [name, text] : result.violations) fmt::print("FAILED: {}: {}\n", name, text);
  fmt::print("replay: ./dev sim {}\n", fmt::join(result.request.Arguments(), " "));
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
    PrintSummary();
    ExitIfInterrupted();
    if (failure_.has_value()) {
      const std::string name = failure_->violations.begin()->first;
      PrintRun(options_.no_shrink || name == kReplayDiffers ? *failure_ : Shrink(*failure_, name),
               /*with_logs=*/false);
      return kExitViolation;
    }
    const bool misses_state = states_.size() < State::Names().size() && IsLong();
    if (misses_state) fmt::print("FAILED: some states were never reached\n");
    if (!misses_state) fmt::print("{} seeds, no violation\n", seeds_);
    return misses_state ? kExitViolation : 0;
  }

 private:
  struct Finding {
    uint64_t runs = 0;
    uint64_t first_seed = 0;
    double cpu_seconds = 0;  // The batch's CPU time when this was first found.
  };

  bool IsLong() const {
    return seeds_ >= kLongBatchSeeds && options_.theme.empty() && !options_.benchmark;
  }

  void RunSeeds() {
    const absl::Time end =
        options_.minutes ? absl::Now() + absl::Minutes(*options_.minutes) : absl::InfiniteFuture();
    Runner runner;
    for (uint64_t started = 0; !(options_.until_failure && failure_.has_value());) {
      if (runner.running() < options_.jobs && !replays_.empty()) {
        runner.Start({replays_.front(), {}, options_.benchmark});
        replays_.pop_front();
      } else if (runner.running() < options_.jobs && started < count_ &&
                 (started == 0 || absl::Now() < end)) {
        runner.Start({NextSeed(), {}, options_.benchmark});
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
      ++seeds_;
      cpu_seconds_ += result.cpu_seconds;
      virtual_seconds_ += result.virtual_seconds;
      for (const std::string& state : result.states) ++states_[state];
      for (const std::string& figure : result.counts) ++counts_[figure];
      if (options_.replay_every != 0 && seed % options_.replay_every == 0) {
        digests_[seed] = result.digest;
        replays_.push_back(seed);
      }
    }
    for (const auto& [name, text] : result.violations) {
      ++findings_.try_emplace(name, Finding{0, seed, cpu_seconds_}).first->second.runs;
      fmt::print("seed {}: {}: {}\n", seed, name, text.substr(0, text.find("\n/")));
    }
    std::fflush(stdout);
    if (!failure_.has_value() && !result.violations.empty()) failure_ = std::move(result);
  }

  void PrintSummary() const {
    fmt::print("\n{:>6}  state\n", "runs");
    for (const std::string_view name : std::set(State::Names().begin(), State::Names().end())) {
      const auto found = states_.find(std::string(name));
      fmt::print("{:6}  {}\n", found == states_.end() ? 0 : found->second, name);
    }
    fmt::print("\n{:>6}  figure\n", "count");
    for (const auto& [figure, count] : counts_) fmt::print("{:6}  {}\n", count, figure);
    fmt::print("\n{:>6}  {:>10}  {:>11}  violation\n", "runs", "first seed", "CPU seconds");
    for (const auto& [name, finding] : findings_) {
      fmt::print("{:6}  {:10}  {:11.1f}  {}\n", finding.runs, finding.first_seed,
                 finding.cpu_seconds, name);
    }
    fmt::print(
        "\n{} seeds, {} of them replayed; {:.0f} virtual seconds in {:.1f} CPU seconds, {:.0f} for "
        "each\n",
        seeds_, replayed_, virtual_seconds_, cpu_seconds_, virtual_seconds_ / cpu_seconds_);
  }

  const Options options_;
  const uint64_t first_;
  const uint64_t count_;
  uint64_t next_ = first_;
  uint64_t seeds_ = 0;
  uint64_t replayed_ = 0;
  double cpu_seconds_ = 0;
  double virtual_seconds_ = 0;
  std::map<std::string, uint64_t> states_;
  std::map<std::string, uint64_t> counts_;
  std::map<std::string, Finding> findings_;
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
                 "First remove the steps that this violation or state does not need")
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
  app.add_flag("--in-this-process", options.in_this_process)->needs(seed)->group("");
}

// Returns false if `text` does not list steps of the plan in rising order.
bool ParseSteps(const std::string& text, RunRequest& request) {
  const size_t count = DrawPlan(request.seed, request.benchmark).steps.size();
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
  if (!options.seed.has_value()) return Batch(options).Run();
  RunRequest request = {*options.seed, {}, options.benchmark};
  if (options.steps.has_value() && !ParseSteps(*options.steps, request)) return kExitUsage;
  if (options.in_this_process) RunInThisProcess(request);
  RunResult result = RunOnce(request);
  if (result.Shows(options.violation)) {
    result = Shrink(result, options.violation);
  } else if (!options.violation.empty()) {
    fmt::print(stderr, "this run does not end in {}\n", options.violation);
    return kExitUsage;
  }
  PrintRun(result, options.trace);
  fmt::print("{:.0f} virtual seconds in {:.2f} CPU seconds; trace {:016x}\n",
             result.virtual_seconds, result.cpu_seconds, result.digest);
  return result.violations.empty() ? 0 : kExitViolation;
}

}  // namespace
}  // namespace holdfast::simulation

// NOLINTNEXTLINE(bugprone-exception-escape): only if memory or the scratch directory fails
int main(int argc, char** argv) { return holdfast::simulation::Main(argc, argv); }
