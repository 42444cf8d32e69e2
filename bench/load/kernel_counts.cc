#include "bench/load/kernel_counts.h"

#include <fmt/format.h>
#include <linux/perf_event.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <fstream>
#include <system_error>

#include "absl/strings/numbers.h"
#include "base/check.h"
#include "bench/load/thread_usage.h"

namespace holdfast::bench {
namespace {

constexpr char kTracepointId[] = "/sys/kernel/tracing/events/raw_syscalls/sys_enter/id";

std::vector<pid_t> ThreadsOf(const std::vector<pid_t>& pids) {
  std::vector<pid_t> threads;
  for (const pid_t pid : pids) {
    std::error_code error;
    for (std::filesystem::directory_iterator it(fmt::format("/proc/{}/task", pid), error), end;
         it != end; it.increment(error)) {
      pid_t thread = 0;
      if (absl::SimpleAtoi(it->path().filename().string(), &thread)) threads.push_back(thread);
    }
  }
  return threads;
}

}  // namespace

absl::StatusOr<std::unique_ptr<KernelCounter>> KernelCounter::Open(KernelEvent event,
                                                                   const std::vector<pid_t>& pids) {
  std::unique_ptr<KernelCounter> counter(new KernelCounter);
  if (event == KernelEvent::kContextSwitch) {
    if (!counter->Attach(PERF_TYPE_SOFTWARE, PERF_COUNT_SW_CONTEXT_SWITCHES, pids).ok()) {
      counter.reset(new KernelCounter);
      counter->fallback_pids_ = pids;
    }
    return counter;
  }
  uint64_t id = 0;
  if (!(std::ifstream(kTracepointId) >> id)) {
    return absl::UnavailableError(fmt::format(
        "{} cannot be read: run as root, after `mount -t tracefs none /sys/kernel/tracing`",
        kTracepointId));
  }
  if (absl::Status status = counter->Attach(PERF_TYPE_TRACEPOINT, id, pids); !status.ok()) {
    return status;
  }
  return counter;
}

absl::Status KernelCounter::Attach(uint32_t type, uint64_t config, const std::vector<pid_t>& pids) {
  perf_event_attr event = {};
  event.size = sizeof(event);
  event.type = type;
  event.config = config;
  event.inherit = 1;
  // List all threads before attaching to any, because a thread that has inherited a counter would
  // be counted twice.
  for (const pid_t thread : ThreadsOf(pids)) {
    const int fd = int(syscall(SYS_perf_event_open, &event, thread, /*cpu=*/-1, /*group_fd=*/-1,
                               PERF_FLAG_FD_CLOEXEC));
    if (fd >= 0) {
      fds_.push_back(fd);
    } else if (errno != ESRCH) {
      return absl::UnavailableError(
          fmt::format("perf_event_open: {}; it needs CAP_PERFMON, and a descriptor for each thread",
                      std::generic_category().message(errno)));
    }
  }
  return absl::OkStatus();
}

KernelCounter::~KernelCounter() {
  for (const int fd : fds_) close(fd);
}

int64_t KernelCounter::Read() const {
  uint64_t sum = 0;
  for (const int fd : fds_) {
    uint64_t count = 0;
    const ssize_t got = read(fd, &count, sizeof(count));
    CHECK(got == ssize_t{sizeof(count)});
    sum += count;
  }
  for (const pid_t pid : fallback_pids_) {
    const absl::StatusOr<ProcessDetail> detail = ReadProcessDetail(pid);
    if (!detail.ok()) continue;
    for (const auto& [name, usage] : detail->threads) sum += usage.waits + usage.preempted;
  }
  return int64_t(sum);
}

}  // namespace holdfast::bench
