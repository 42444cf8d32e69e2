// Runs `holdfast-bench auth`, which measures the cost of users, roles and logins. The section
// "auth" of docs/internals/bench.md has the details.
#pragma once

#include <atomic>
#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "bench/harness/options.h"
#include "bench/harness/raw_calls.h"
#include "bench/harness/side_by_side.h"

namespace holdfast::bench {

// Runs the parts that options.auth.parts selects. The report does not pass if a part failed. The
// only error is Cancelled, if `cancelled` is set during the run.
absl::StatusOr<BenchReport> AuthBench(const Options& options, const std::atomic<bool>& cancelled);

// The inputs and the collected results that the benchmark's parts share. A Turn holds the results
// of one repetition. Not thread-safe.
struct AuthRun {
  const Options& options;
  const std::atomic<bool>& cancelled;
  std::vector<std::string> loads = {};  // A description of each part's load.
  std::vector<Turn> turns = {Turn()};
  // The performance goals, which are limits on the metrics in the tables.
  std::vector<SuiteGoal> goals = {};

  // Starts a new cluster with auth disabled.
  absl::StatusOr<Servers> Start();
  // Adds a table to the results of repetition number `turn`.
  void Add(size_t turn, Table table);
  // Adds a note about the measurement `what` to the report if processes other than `pids` and this
  // one have used too much CPU since `begin`, a result of TakeCpuSample(pids) (side_by_side.h).
  void NoteDisturbance(const std::string& what, const CpuSample& begin,
                       const std::vector<pid_t>& pids);
  // Makes the calls of `plan`, --clients at a time. They use the endpoints' registered login, which
  // is the user that the harness has recorded for them, such as root after it has enabled auth.
  absl::StatusOr<CallsResult> Call(const std::vector<std::string>& endpoints, CallPlan plan) const;
};

// The parts of the benchmark: the CPU cost of auth per call, many clients that log in at once, and
// the creation of many users.
absl::Status MeasureAuthCost(AuthRun& run);
absl::Status MeasureLoginStorms(AuthRun& run);
absl::Status MeasureManyUsers(AuthRun& run);

// Returns a user name such as "user-000042".
std::string NumberedUser(uint64_t number);
// Returns the calls that add the users numbered [first, first + count). All share one hash of
// kBenchPassword with the bcrypt `cost`.
absl::StatusOr<CallPlan> UsersFromHash(uint64_t first, uint64_t count, int cost);

}  // namespace holdfast::bench
