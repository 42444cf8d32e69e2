// Measures how long the apply thread is busy with each batch while many users are created from
// password hashes, compared with the same number of plain puts.
#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <map>

#include "base/password.h"
#include "bench/harness/auth_calls.h"
#include "bench/harness/metrics_page.h"
#include "bench/suites/auth.h"

namespace holdfast::bench {
namespace {

constexpr char kUsersTable[] = "users from hashes";
constexpr char kApplyTimes[] = "etcd_disk_backend_commit_duration_seconds";
constexpr double kApplyGoalMs = 10;

// The apply times of all members together, since they started.
struct ApplyTimes {
  std::map<double, double> at_most;  // The number of batches up to each bound in seconds.
  double seconds = 0;
};

absl::StatusOr<ApplyTimes> ReadApplyTimes(const AuthRun& run, const Servers& servers) {
  if (absl::Status status = AwaitApplied(servers.endpoints, run.options.key_prefix); !status.ok())
    return status;
  ApplyTimes times;
  for (const std::string& endpoint : servers.endpoints) {
    const auto page = HttpGet(endpoint, "/metrics", run.options.timeout);
    if (!page.ok()) return page.status();
    for (const auto& [bound, count] : BucketsOfMetric(*page, kApplyTimes))
      times.at_most[bound] += count;
    times.seconds += SumOfMetric(*page, std::string(kApplyTimes) + "_sum");
  }
  if (times.at_most.empty()) return absl::NotFoundError(fmt::format("no metric {}", kApplyTimes));
  return times;
}

std::vector<Metric> ApplyMetrics(const ApplyTimes& before, ApplyTimes after) {
  for (const auto& [bound, count] : before.at_most) after.at_most[bound] -= count;
  const double batches = after.at_most.rbegin()->second;
  double above_ms = 0, at_most_ms = INFINITY, within_goal = 0;
  for (const auto& [bound, count] : after.at_most) {
    if (count < batches) above_ms = bound * 1e3;
    if (count == batches) at_most_ms = std::min(at_most_ms, bound * 1e3);
    if (bound * 1e3 <= kApplyGoalMs) within_goal = count;
  }
  return {{"longest_apply_above", "ms", above_ms},
          {"longest_apply_at_most", "ms", at_most_ms},
          {"mean_apply", "ms", (after.seconds - before.seconds) * 1e3 / batches},
          {"batches", "", batches},
          {"batches_maybe_over_goal", "", batches - within_goal}};
}

absl::Status MeasureApplying(AuthRun& run, const std::string& title, const CallPlan& plan) {
  const auto servers = run.Start();
  if (!servers.ok()) return servers.status();
  if (absl::Status status = SetUpAuth(servers->endpoints, run.options.key_prefix, {}); !status.ok())
    return status;
  Progress(Side::kHoldfast, fmt::format("{} {}", plan.calls, title));
  const auto before = ReadApplyTimes(run, *servers);
  if (!before.ok()) return before.status();
  const CpuSample begin = TakeCpuSample(servers->pids);
  const auto calls = run.Call(servers->endpoints, plan);
  if (!calls.ok()) return calls.status();
  run.NoteDisturbance(title, begin, servers->pids);
  const auto after = ReadApplyTimes(run, *servers);
  if (!after.ok()) return after.status();
  Table table = {title, ApplyMetrics(*before, *after)};
  table.metrics.push_back({"throughput", "op/s", calls->Rate()});
  table.metrics.push_back({"latency_max", "ms", double(calls->latency.max_ns()) * 1e-6});
  AddMemory("", LargestMemory(servers->pids), &table.metrics);
  run.Add(0, std::move(table));
  return absl::OkStatus();
}

}  // namespace

absl::Status MeasureManyUsers(AuthRun& run) {
  const Options& options = run.options;
  run.loads.push_back(fmt::format("{} users, {} at a time", options.auth.users, options.clients));
  run.goals.push_back({.table = kUsersTable,
                       .metric = "longest_apply_at_most",
                       .bound = kApplyGoalMs,
                       .at_least = false,
                       .turns = 1});
  auto plan =
      // The count includes root.
      UsersFromHash(0, options.auth.users - 1, base::kBcryptCostDefault);
  if (!plan.ok()) return plan.status();
  if (absl::Status status = MeasureApplying(run, kUsersTable, *plan); !status.ok()) return status;
  const DataShape shape(options.key_prefix, options.key_size, options.value_size, options.seed);
  plan->method = kKvPutMethod;
  plan->request = [&shape](uint64_t n) {
    etcdserverpb::PutRequest put;
    shape.WriteKey(n, put.mutable_key());
    put.set_value(std::string(shape.Value(n, 0)));
    return Pack(put);
  };
  return MeasureApplying(run, "plain puts", *plan);
}

}  // namespace holdfast::bench
