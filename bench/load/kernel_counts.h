// Counts the context switches and system calls of running processes with perf_event_open(2). Linux
// only.
//
// While system calls are being counted, every system call on the machine is a little slower, so do
// not measure times meanwhile. Not thread-safe.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <memory>
#include <vector>

#include "absl/status/statusor.h"

namespace holdfast::bench {

enum class KernelEvent { kContextSwitch, kSystemCall };

class KernelCounter {
 public:
  // Starts counting in all threads of `pids`, including those that start or exit later. If the
  // kernel does not allow that, context switches fall back to the counts in /proc, which cover only
  // live threads. For system calls, it returns an error that says what is required.
  static absl::StatusOr<std::unique_ptr<KernelCounter>> Open(KernelEvent event,
                                                             const std::vector<pid_t>& pids);
  ~KernelCounter();
  KernelCounter(const KernelCounter&) = delete;
  KernelCounter& operator=(const KernelCounter&) = delete;

  // Returns the counter's value. Only the difference between two readings is meaningful.
  int64_t Read() const;

 private:
  KernelCounter() = default;
  absl::Status Attach(uint32_t type, uint64_t config, const std::vector<pid_t>& pids);

  std::vector<int> fds_;  // One for each thread.
  // The processes whose counts are read from /proc instead.
  std::vector<pid_t> fallback_pids_;
};

}  // namespace holdfast::bench
