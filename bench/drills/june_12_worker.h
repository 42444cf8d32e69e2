// Part of the drill (fault-injection scenario) june-12, which replays a long outage of the cluster.
// An unmodified Cloudflare Worker in workerd reads the key /config/clock through its KV binding,
// which points to a dedicated agent (holdfast-agent, the local proxy that keeps a copy of the
// keys). That agent is killed and restarted while all members are down.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "bench/drills/load.h"
#include "bench/drills/store.h"
#include "bench/harness/agent_process.h"

namespace holdfast::bench {

// Runs workerd, its agent and the requests to the Worker. Not thread-safe.
class WorkerService {
 public:
  // Starts the agent and workerd, and sends requests in the background until Stop(). Returns
  // NotFound if workerd is not installed. `run` holds the drill's options, timeline and report, and
  // `store` is its cluster. Both must outlive the result.
  static absl::StatusOr<std::unique_ptr<WorkerService>> Start(DrillRun& run, DrillStore& store);
  ~WorkerService();

  // Kills and restarts the agent. The Worker gets no requests until the agent is ready again.
  absl::Status RestartAgent();
  void Stop() { caller_->Stop(); }
  // Adds the goals (pass or fail checks) for the outage from `fault_ns` to `back_ns`, by
  // Timeline::Now(), to the drill's report. REQUIRES: Stop() was called.
  void Report(int64_t fault_ns, int64_t back_ns) const;
  // Returns the results of the requests over time.
  const Track& track() const { return *track_; }

 private:
  struct Response {
    int64_t sent_ns;
    int64_t received_ns;
    uint64_t value;
    std::string cache_status;
  };

  explicit WorkerService(DrillRun& run) : run_(run) {}
  absl::Status StartWorkerd(const std::string& program, DrillStore& store);
  absl::Status Read();

  DrillRun& run_;
  std::mutex agent_mutex_;  // Held during a read and during the restart.
  std::unique_ptr<AgentProcess> agent_;
  pid_t workerd_ = 0;
  std::string endpoint_;
  Track* track_ = nullptr;
  std::vector<Response> responses_;
  std::unique_ptr<Caller> caller_;
};

}  // namespace holdfast::bench
