// Runs a load generator that uses etcd's Go client (bench/go_load/main.go) as a child process. Not
// thread-safe.
#pragma once

#include <sys/types.h>

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "bench/harness/options.h"
#include "bench/harness/report.h"

namespace holdfast::bench {

// Returns FailedPrecondition, with instructions for getting it, if the program that --go-load names
// does not exist.
absl::Status FindGoLoad(const Options& options);

class GoLoad {
 public:
  // Starts the load. `mode` is "put", "get" or "idle". Returns when the warm-up is over or all idle
  // connections are open. `cancelled` must outlive the result. This and the methods below return
  // Unavailable, with the last line of output, if the process has exited. They return Cancelled
  // once `cancelled` is set. `connections` is the number of connections to open. `options` gives
  // the number of clients, the warm-up and measured times, and the keys and values.
  static absl::StatusOr<std::unique_ptr<GoLoad>> Start(const Options& options,
                                                       const std::string& mode,
                                                       const std::vector<std::string>& endpoints,
                                                       uint32_t connections,
                                                       const std::atomic<bool>& cancelled);
  ~GoLoad();  // Kills the process.
  GoLoad(const GoLoad&) = delete;
  GoLoad& operator=(const GoLoad&) = delete;

  // Waits for the end of the measured time and returns the metrics, throughput first. `servers` are
  // the processes whose CPU time is reported, and may be empty. Call it right after Start() in the
  // mode "put" or "get".
  absl::StatusOr<std::vector<Metric>> Measure(const std::vector<pid_t>& servers);
  // In the mode "idle", returns OK if no connection was lost.
  absl::Status CheckStillConnected();

 private:
  GoLoad(pid_t pid, int output, absl::Duration timeout, const std::atomic<bool>& cancelled)
      : pid_(pid), output_(output), timeout_(timeout), cancelled_(cancelled) {}
  // Returns the next line that starts with `prefix`. Other lines are the client's log, and are
  // skipped.
  absl::StatusOr<std::string> AwaitLine(const std::string& prefix);

  const pid_t pid_;
  const int output_;
  const absl::Duration timeout_;
  const std::atomic<bool>& cancelled_;
};

}  // namespace holdfast::bench
