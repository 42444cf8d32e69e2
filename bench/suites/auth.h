// holdfast-bench auth: what users and roles cost. docs/internals/bench.md, "auth", says what is
// measured.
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

absl::StatusOr<BenchReport> AuthBench(const Options& options, const std::atomic<bool>& cancelled);

// What the parts are given, and what they found. Threads: one.
struct AuthRun {
  const Options& options;
  const std::atomic<bool>& cancelled;
  std::vector<std::string> loads = {};  // what was done, a line for each part
  std::vector<Turn> turns = {Turn()};
  std::vector<SuiteGoal> goals = {};

  // A fresh cluster, with auth off.
  absl::StatusOr<Servers> Start();
  void Add(size_t turn, Table table);
  // Adds a note if other programs have taken the cores since `begin`.
  void NoteDisturbance(const std::string& what, const CpuSample& begin,
                       const std::vector<pid_t>& pids);
  // By the endpoints' login, --clients at a time.
  absl::StatusOr<CallsResult> Call(const std::vector<std::string>& endpoints, CallPlan plan) const;
};

// The parts.
absl::Status MeasureAuthCost(AuthRun& run);
absl::Status MeasureLoginStorms(AuthRun& run);
absl::Status MeasureManyUsers(AuthRun& run);

std::string NumberedUser(uint64_t number);
// Adds the users [first, first + count), from one hash of kBenchPassword of that cost.
absl::StatusOr<CallPlan> UsersFromHash(uint64_t first, uint64_t count, int cost);

}  // namespace holdfast::bench
