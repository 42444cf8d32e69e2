// Context switches and system calls of running processes, by perf_event_open(2). Linux only.
//
// While system calls are counted, each of the whole machine takes a little longer: measure no time
// meanwhile. Threads: one.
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
  // Counts in all threads of `pids`, those that begin or end later too. Where the kernel refuses
  // that, context switches are those that /proc has of the living threads; for system calls the
  // error says what they need.
  static absl::StatusOr<std::unique_ptr<KernelCounter>> Open(KernelEvent event,
                                                             const std::vector<pid_t>& pids);
  ~KernelCounter();
  KernelCounter(const KernelCounter&) = delete;
  KernelCounter& operator=(const KernelCounter&) = delete;

  // Only the difference of two readings means something.
  int64_t Read() const;

 private:
  KernelCounter() = default;
  absl::Status Attach(uint32_t type, uint64_t config, const std::vector<pid_t>& pids);

  std::vector<int> fds_;  // one for each thread
  std::vector<pid_t> by_proc_;
};

}  // namespace holdfast::bench
