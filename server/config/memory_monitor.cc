#include "server/config/memory_monitor.h"

#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <fstream>

#include "base/log.h"
#include "base/log_limit.h"
#include "base/memory_pressure.h"

namespace holdfast::server {
namespace {

// The next check comes before a process that grows this fast has used up its room.
constexpr double kGrowthBytesPerSecond = 1 << 30;
constexpr absl::Duration kIntervalMin = absl::Milliseconds(10);
constexpr absl::Duration kIntervalMax = absl::Seconds(1);

}  // namespace

uint64_t ReadAnonymousMemory() {
  uint64_t size = 0;
  uint64_t resident = 0;
  uint64_t of_files = 0;
  if (!(std::ifstream("/proc/self/statm") >> size >> resident >> of_files)) return 0;
  return (resident - std::min(resident, of_files)) * static_cast<uint64_t>(sysconf(_SC_PAGESIZE));
}

absl::Duration MemoryMonitor::Check(absl::Duration now) {
  uint64_t used = options_.measure();
  if (used >= options_.high_bytes &&
      (!base::MemoryPressure::IsHigh() || now - released_at_ >= kPressureLingers)) {
    released_at_ = now;
    options_.release_free_memory();
    used = options_.measure();
  }
  if (used >= options_.high_bytes) high_at_ = now;
  const bool is_high = now - high_at_ < kPressureLingers;
  if (is_high && !base::MemoryPressure::IsHigh()) {
    static base::LogLimit limit(1, std::chrono::minutes(1));
    if (const auto count = limit.Allow()) {
      LOG_WARN(
          "{} MiB of memory are in use, which is near the limit: large requests and responses are "
          "restricted, and the connections that hold the most may be closed{}",
          used >> 20, base::SuppressedSuffix(*count));
    }
  }
  base::MemoryPressure::SetHigh(is_high);
  const uint64_t room = is_high ? 0 : options_.high_bytes - used;
  return std::clamp(absl::Seconds(static_cast<double>(room) / kGrowthBytesPerSecond), kIntervalMin,
                    kIntervalMax);
}

}  // namespace holdfast::server
