// holdfast-bench agent: what a call through holdfast-agent costs beside the same call to a member,
// how much memory the agent takes, and what its watches cost the store.
//
// The agent knows one member, the leader, and the client that goes without it talks to the same.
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

// Not passed if a call failed or an event was not delivered once; a missed goal is a result.
// Progress goes to stderr.
absl::StatusOr<BenchReport> AgentBench(const Options& options, const std::atomic<bool>& cancelled);

// --- of its parts ---

// The cluster of one turn. Threads: one.
struct AgentSite {
  const Options& options;
  const std::atomic<bool>& cancelled;
  const Servers& servers;
  int leader = 0;
  uint32_t run = 0;

  const std::string& member() const { return servers.cluster->endpoint(leader); }
  DataShape Shape(const std::string& prefix) const;
  // Writes the first `keys` keys of that shape, and starts an agent with a copy of them.
  absl::StatusOr<std::unique_ptr<AgentProcess>> StartAgent(const std::string& prefix,
                                                           uint64_t keys) const;
};

// The part "calls": a table for each kind of call, and the goals of those.
absl::Status MeasureAgentCalls(const AgentSite& site, Turn& turn);
void AddAgentCallGoals(std::vector<SuiteGoal>& goals);

// The part "http".
absl::Status MeasureAgentHttp(const AgentSite& site, Turn& turn);
void AddAgentHttpGoals(std::vector<SuiteGoal>& goals);

// The part "files".
absl::Status MeasureAgentFiles(const AgentSite& site, Turn& turn);
void AddAgentFilesGoals(const Options& options, std::vector<SuiteGoal>& goals);

}  // namespace holdfast::bench
