#include "server/config/store_memory.h"

#include <unistd.h>

#include <algorithm>

#include "base/memory_limit.h"

namespace holdfast::server {
namespace {

constexpr uint64_t kMebibyte = uint64_t{1} << 20;
// With this budget, a member stays below the 1 GiB that the Kubernetes manifest requests.
constexpr uint64_t kDefaultBudgetMax = 640 * kMebibyte;
// The store uses at most a quarter of the machine's memory, because other programs may need the
// rest.
constexpr uint64_t kMachineDivisor = 4;
// A member needs this much for its code, the log's entries and its clients. The store gets half of
// what a cgroup allows beyond that, and the other half is for peaks and the page cache.
constexpr uint64_t kMemberBytes = 128 * kMebibyte;

// A larger write buffer is slower to search, and saves little work when it is flushed.
constexpr uint64_t kWriteBufferDivisor = 16;
constexpr uint64_t kWriteBufferBytesMax = 16 * kMebibyte;
constexpr uint64_t kWriteBuffersHeld = 4;
// Memtables count toward the quota, and a flush has to fit into the disk reserve.
constexpr uint64_t kMemtableDivisor = 8;
constexpr uint64_t kMemtableBytesMax = 32 * kMebibyte;
constexpr uint64_t kMemtablesHeld = 2;
// The block cache's share of what the buffers leave. The record cache gets more, because a hit
// there is ten times cheaper.
constexpr uint64_t kBlockCacheDivisor = 8;
// A small budget gives the block cache a larger share, because it also holds the indexes and
// filters of RocksDB's files.
constexpr uint64_t kSmallBudgetBlockCacheDivisor = 2;
constexpr uint64_t kBlockCacheBytesEnough = 64 * kMebibyte;

uint64_t MachineBytes() {
  return static_cast<uint64_t>(sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE));
}

}  // namespace

uint64_t DefaultStoreMemory(uint64_t machine_bytes, std::optional<uint64_t> limit) {
  uint64_t budget = machine_bytes / kMachineDivisor;
  if (limit.has_value()) budget = std::min(budget, (*limit - std::min(*limit, kMemberBytes)) / 2);
  return std::clamp(budget, Config::kStoreMemoryMin, kDefaultBudgetMax);
}

StoreMemory DivideStoreMemory(const Config& config, uint64_t default_budget) {
  StoreMemory memory;
  memory.budget = config.store_memory_bytes != 0 ? config.store_memory_bytes : default_budget;
  memory.write_buffer = std::min(memory.budget / kWriteBufferDivisor, kWriteBufferBytesMax);
  memory.memtables = std::min(memory.budget / kMemtableDivisor, kMemtableBytesMax);
  const uint64_t caches =
      memory.budget - kWriteBuffersHeld * memory.write_buffer - kMemtablesHeld * memory.memtables;
  memory.block_cache =
      std::max(caches / kBlockCacheDivisor,
               std::min(caches / kSmallBudgetBlockCacheDivisor, kBlockCacheBytesEnough));
  memory.record_cache = caches - memory.block_cache;
  if (config.cache_bytes != 0) memory.block_cache = config.cache_bytes;
  return memory;
}

StoreMemory DivideStoreMemory(const Config& config) {
  return DivideStoreMemory(config, DefaultStoreMemory(MachineBytes(), base::CgroupMemory()));
}

WorkMemory DivideWorkMemory(uint64_t store_budget, std::optional<uint64_t> limit) {
  if (!limit.has_value()) return {};
  // With less, a value of Workers KV (25 MiB) could not be read.
  constexpr uint64_t kWorkBytesMin = 128 * kMebibyte;
  constexpr uint64_t kProgramBytes = 64 * kMebibyte;
  const uint64_t taken = std::min(*limit, store_budget + kProgramBytes);
  const uint64_t sixteenth = std::max(*limit - taken, kWorkBytesMin) / 16;
  return {.response = 4 * sixteenth,
          .responses = 5 * sixteenth,
          .connections = 6 * sixteenth,
          .watch_queue = sixteenth,
          .log_entries = 2 * sixteenth,
          .write = 10 * sixteenth,
          .high = store_budget + kProgramBytes + 8 * sixteenth};
}

WorkMemory DivideWorkMemory(const Config& config) {
  return DivideWorkMemory(DivideStoreMemory(config).budget, base::MemoryLimit());
}

size_t ClientLimitFactor(uint64_t memory_bytes) {
  constexpr uint64_t kFactorMax = 20;
  return std::clamp<uint64_t>(memory_bytes / (1024 * kMebibyte), 1, kFactorMax);
}

size_t ClientLimitFactor() {
  return ClientLimitFactor(
      std::min<uint64_t>(base::CgroupMemory().value_or(SIZE_MAX), MachineBytes()));
}

}  // namespace holdfast::server
