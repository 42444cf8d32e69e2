// Measures the Python module: how soon after a put it calls a callback, and what a read costs.
#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <sstream>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_join.h"
#include "base/strings.h"
#include "bench/harness/account_set.h"
#include "bench/harness/file_tree.h"
#include "bench/harness/run_program.h"
#include "bench/load/histogram.h"
#include "bench/load/keys.h"
#include "bench/suites/mirror.h"

namespace holdfast::bench {
namespace {

constexpr char kPythonTitle[] = "python";
constexpr double kCallbackGoalMs = 10;
constexpr double kWorkersGoalMs = 100;
// RunProgram() allows 30 s in total.
constexpr absl::Duration kPythonDurationMax = absl::Seconds(10);
constexpr double kPythonPutsMax = 1000;
constexpr char kMirrorPythonScript[] =
#include "mirror_python_py.inc"
    ;
constexpr char kPythonReadsScript[] =
#include "mirror_python_reads_py.inc"
    ;
constexpr int kCheapestBcryptCost = 4;

// Runs `script` with the arguments ENDPOINTS PREFIX KEY and `more`, and returns what it has
// printed.
absl::StatusOr<std::string> RunPythonScript(const Options& options, const Servers& servers,
                                            const char* script,
                                            const std::vector<std::string>& more) {
  std::string key;
  DataShape(options.key_prefix, options.key_size, options.value_size, options.seed)
      .WriteKey(0, &key);
  std::vector<std::string> command;
  for (const char* const name : {"HOME", "PYTHONPATH", "HOLDFAST_LIBRARY", "LD_LIBRARY_PATH"}) {
    if (const char* const value = std::getenv(name))
      command.push_back(fmt::format("{}={}", name, value));
  }
  command.insert(command.end(), {options.mirror.python, "-B", "-c", script,
                                 absl::StrJoin(servers.endpoints, ","), options.key_prefix, key});
  command.insert(command.end(), more.begin(), more.end());
  return RunProgram(std::move(command), PathInClusterDir(servers, "python.log"));
}

absl::Status PythonFailed(const Options& options, const absl::StatusOr<std::string>& printed) {
  return absl::InternalError(
      fmt::format("{} failed: {}", options.mirror.python,
                  printed.ok() ? *printed : base::Message(printed.status())));
}

}  // namespace

absl::Status MeasurePythonCallbacks(const Options& options, const Servers& servers, Turn& turn) {
  const double seconds = absl::ToDoubleSeconds(std::min(options.duration, kPythonDurationMax));
  const double rate = std::max(options.mirror.idle_rate, 1 / seconds);
  const auto puts = static_cast<uint64_t>(std::clamp(rate * seconds, 1.0, kPythonPutsMax));
  const auto printed = RunPythonScript(options, servers, kMirrorPythonScript,
                                       {fmt::to_string(rate), fmt::to_string(puts)});

  LatencyHistogram after_put;
  LatencyHistogram after_update;
  LatencyHistogram in_workers;
  std::istringstream lines(printed.value_or(""));
  for (int64_t put_ns = 0, update_ns = 0, workers_ns = 0;
       lines >> put_ns >> update_ns >> workers_ns;) {
    in_workers.Record(workers_ns);
    after_put.Record(put_ns);
    after_update.Record(update_ns);
  }
  if (after_put.count() != puts) return PythonFailed(options, printed);
  const auto ms = [](const LatencyHistogram& latency, double q) {
    return static_cast<double>(latency.QuantileNs(q)) * 1e-6;
  };
  turn.tables.push_back({kPythonTitle,
                         {{"callbacks", "", static_cast<double>(puts), Better::kNeither},
                          {"p50", "ms", ms(after_put, 0.5), Better::kLower},
                          {"p99", "ms", ms(after_put, 0.99), Better::kLower},
                          {"after_update_p50", "ms", ms(after_update, 0.5), Better::kLower},
                          {"after_update_max", "ms", ms(after_update, 1), Better::kLower},
                          {"four_workers_max", "ms", ms(in_workers, 1), Better::kLower}}});
  return absl::OkStatus();
}

absl::Status MeasurePythonReads(const Options& options, const Servers& servers, Turn& turn) {
  const auto people = MakePeople(/*count=*/1, /*with_password=*/0, kCheapestBcryptCost);
  if (!people.ok()) return people.status();
  const auto writer = Client::Open({.endpoints = servers.endpoints});
  if (!writer.ok()) return writer.status();
  if (absl::Status status = StorePeople(**writer, *people, 1); !status.ok()) return status;
  const auto printed = RunPythonScript(options, servers, kPythonReadsScript,
                                       {kAccountsPrefix, people->front().key.text});
  std::istringstream line(printed.value_or(""));
  double get_ns = 0;
  double check_ns = 0;
  if (!(line >> get_ns >> check_ns)) return PythonFailed(options, printed);
  turn.tables.push_back({"python reads",
                         {{"get_cpu", "us", get_ns * 1e-3, Better::kLower},
                          {"api_key_cpu", "us", check_ns * 1e-3, Better::kLower}}});
  return absl::OkStatus();
}

std::vector<SuiteGoal> PythonCallbackGoals(const Options& options) {
  if (options.mirror.python.empty()) return {};
  return {{.table = kPythonTitle,
           .metric = "after_update_max",
           .bound = kCallbackGoalMs,
           .at_least = false},
          {.table = kPythonTitle,
           .metric = "four_workers_max",
           .bound = kWorkersGoalMs,
           .at_least = false}};
}

}  // namespace holdfast::bench
