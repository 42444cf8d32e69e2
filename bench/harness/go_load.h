// The load of etcd's Go client (bench/go_load/main.go), as a child process. Threads: one.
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

// FailedPrecondition, with how to get it, if the program of --go-load is not there.
absl::Status FindGoLoad(const Options& options);

class GoLoad {
 public:
  // `mode` is "put", "get" or "idle". Returns when the warm-up is over, or all idle connections
  // stand. Unavailable, here and below: it has ended, with what it said. `cancelled` lives longer.
  static absl::StatusOr<std::unique_ptr<GoLoad>> Start(const Options& options,
                                                       const std::string& mode,
                                                       const std::vector<std::string>& endpoints,
                                                       uint32_t connections,
                                                       const std::atomic<bool>& cancelled);
  ~GoLoad();  // kills it
  GoLoad(const GoLoad&) = delete;
  GoLoad& operator=(const GoLoad&) = delete;

  // Of puts or gets, right after Start(): waits for the end of the window. Throughput comes first.
  absl::StatusOr<std::vector<Metric>> Measure(const std::vector<pid_t>& servers);
  // Of idle connections: OK if none was lost.
  absl::Status StillHolds();

 private:
  GoLoad(pid_t pid, int output, absl::Duration patience, const std::atomic<bool>& cancelled)
      : pid_(pid), output_(output), patience_(patience), cancelled_(cancelled) {}
  // The next line that begins so; others are the client's log.
  absl::StatusOr<std::string> AwaitLine(const std::string& begin);

  const pid_t pid_;
  const int output_;
  const absl::Duration patience_;
  const std::atomic<bool>& cancelled_;
};

}  // namespace holdfast::bench
