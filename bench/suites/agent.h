// `holdfast-bench agent` measures the cost of a call through holdfast-agent compared with the same
// call to a member, the agent's memory use, and the cost of its watches to the cluster. The agent
// is a local proxy that serves etcd clients from mirrors, which are in-memory copies of prefixes.
//
// Both the agent and the client that bypasses it connect only to the leader.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "bench/harness/agent_process.h"
#include "bench/harness/options.h"
#include "bench/harness/side_by_side.h"

namespace holdfast::bench {

// Runs the benchmark and logs progress to stderr. The report does not pass if a call failed or an
// event was not delivered exactly once. A missed performance goal is only reported.
absl::StatusOr<BenchReport> AgentBench(const Options& options, const std::atomic<bool>& cancelled);

// The rest of this file is shared by the benchmark's parts (--parts). Each part adds its tables to
// a Turn, which holds the results of one run. Its Add...Goals function appends the performance
// goals, which are limits on the metrics in those tables.

// The cluster and the options of one run. Not thread-safe.
struct AgentBenchEnv {
  const Options& options;
  const std::atomic<bool>& cancelled;
  const Servers& servers;
  // The leader's index in the cluster at the start of the run. member() is its endpoint.
  int leader = 0;
  // The number of this run among the repetitions.
  uint32_t run = 0;

  const std::string& member() const { return servers.cluster->endpoint(leader); }
  // Returns the generator of keys and values under `prefix`.
  DataShape Shape(const std::string& prefix) const;
  // Writes the first `keys` keys of Shape(prefix), and starts an agent that mirrors them.
  absl::StatusOr<std::unique_ptr<AgentProcess>> StartAgent(const std::string& prefix,
                                                           uint64_t keys) const;
};

// The part "calls" measures the latency of gets and puts, with one table for each kind of call.
absl::Status MeasureAgentCalls(const AgentBenchEnv& env, Turn& turn);
void AddAgentCallGoals(std::vector<SuiteGoal>& goals);

// The part "http" measures Workers KV gets over HTTP.
absl::Status MeasureAgentHttp(const AgentBenchEnv& env, Turn& turn);
void AddAgentHttpGoals(std::vector<SuiteGoal>& goals);

// The part "files" measures how long a put takes to reach nginx through the agent's files.
absl::Status MeasureAgentFiles(const AgentBenchEnv& env, Turn& turn);
void AddAgentFilesGoals(const Options& options, std::vector<SuiteGoal>& goals);

}  // namespace holdfast::bench
