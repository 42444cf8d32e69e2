// Runs several site agents (docs/run/site-agents.md) as child processes.
#pragma once

#include <sys/types.h>

#include <atomic>
#include <cstddef>
#include <memory>
#include <string>
#include <vector>

#include "bench/harness/agent_process.h"

namespace holdfast::bench {

inline constexpr size_t kAgentsPerSite = 2;

// Only the const methods are thread-safe. The destructor kills the agents.
class SiteAgents {
 public:
  // Starts `count` more site agents with these settings. Fails like AgentProcess::Start().
  absl::Status Add(size_t count, AgentProcess::Config settings, LocalCluster& cluster,
                   const std::atomic<bool>& cancelled) {
    settings.is_site_agent = true;
    for (size_t i = 0; i < count; ++i) {
      auto agent = AgentProcess::Start(settings, cluster, cancelled);
      if (!agent.ok()) return agent.status();
      endpoints_.push_back((*agent)->endpoint());
      pids_.push_back((*agent)->pid());
      agents_.push_back(*std::move(agent));
    }
    return absl::OkStatus();
  }

  const std::vector<std::string>& endpoints() const { return endpoints_; }
  const std::vector<pid_t>& pids() const { return pids_; }

 private:
  std::vector<std::unique_ptr<AgentProcess>> agents_;
  std::vector<std::string> endpoints_;
  std::vector<pid_t> pids_;
};

}  // namespace holdfast::bench
