#include "server/config/store_memory.h"

#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <string>

#include "base/memory_limit.h"
#include "tests/scratch_dir.h"

namespace holdfast::server {
namespace {

constexpr uint64_t kOneMebibyte = uint64_t{1} << 20;

uint64_t DefaultMebibytes(uint64_t machine, std::optional<uint64_t> limit) {
  if (limit.has_value()) *limit *= kOneMebibyte;
  return DefaultStoreMemory(machine * kOneMebibyte, limit) / kOneMebibyte;
}

TEST(StoreMemoryTest, TheDefaultFollowsTheMachineUpToACap) {
  EXPECT_EQ(DefaultMebibytes(1024, std::nullopt), 256);
  EXPECT_EQ(DefaultMebibytes(65536, std::nullopt), 640);
}

TEST(StoreMemoryTest, TheDefaultLeavesRoomInAContainer) {
  EXPECT_EQ(DefaultMebibytes(65536, 64), 16);
  EXPECT_EQ(DefaultMebibytes(65536, 256), 64);
  EXPECT_EQ(DefaultMebibytes(65536, 1024), 448);
  EXPECT_EQ(DefaultMebibytes(1024, 65536), 256);
  // This is how cgroups version 1 reports that there is no limit.
  EXPECT_EQ(DefaultStoreMemory(1024 * kOneMebibyte, INT64_MAX), 256 * kOneMebibyte);
}

TEST(StoreMemoryTest, TheLimitIsTheLowestOfTheCgroupAndItsAncestors) {
  const std::string root = NewScratchDir();
  const auto write = [&root](const std::string& name, const std::string& text) {
    const std::filesystem::path path = std::filesystem::path(root) / name;
    std::filesystem::create_directories(path.parent_path());
    std::ofstream(path) << text << "\n";
  };
  EXPECT_EQ(base::CgroupMemory(root), std::nullopt);
  write("proc/self/cgroup", "0::/pods/one");
  write("sys/fs/cgroup/pods/one/memory.max", "max");
  write("sys/fs/cgroup/pods/other/memory.max", "1");
  EXPECT_EQ(base::CgroupMemory(root), std::nullopt);
  write("sys/fs/cgroup/pods/memory.max", "900");
  EXPECT_EQ(base::CgroupMemory(root), 900);
  write("sys/fs/cgroup/memory.max", "800");
  EXPECT_EQ(base::CgroupMemory(root), 800);
  write("sys/fs/cgroup/pods/one/memory.high", "700");
  EXPECT_EQ(base::CgroupMemory(root), 700);

  write("proc/self/cgroup", "5:cpu:/other\n4:memory:/docker/one");
  write("sys/fs/cgroup/memory/memory.limit_in_bytes", "2000");
  EXPECT_EQ(base::CgroupMemory(root), 2000);
  write("sys/fs/cgroup/memory/docker/one/memory.limit_in_bytes", "1000");
  EXPECT_EQ(base::CgroupMemory(root), 1000);

  write("proc/meminfo", "MemTotal:  262144 kB\nHugePages_Total: 0\nSwapTotal: 1024 kB");
  EXPECT_EQ(base::MemoryLimit(root), 1000);
  std::filesystem::remove_all(root + "/sys");
  EXPECT_EQ(base::MemoryLimit(root), size_t{257} << 20);
  write("proc/meminfo", "MemTotal:  8388608 kB");
  EXPECT_EQ(base::MemoryLimit(root), std::nullopt);
}

TEST(StoreMemoryTest, ThePartsAddUpToAnyBudget) {
  for (uint64_t budget = Config::kStoreMemoryMin; budget <= Config::kStoreMemoryMax;
       budget += budget / 3) {
    Config config;
    config.store_memory_bytes = budget;
    const StoreMemory memory = DivideStoreMemory(config, /*default_budget=*/1);
    EXPECT_EQ(
        memory.record_cache + memory.block_cache + 4 * memory.write_buffer + 2 * memory.memtables,
        budget);
    EXPECT_GE(memory.block_cache, Config::kCacheBytesMin);
    EXPECT_GE(memory.record_cache, memory.block_cache);
    EXPECT_LE(memory.record_cache, budget);
    // Larger memtables would count toward the quota, and might not fit into the disk reserve.
    EXPECT_LE(memory.memtables, 32 * kOneMebibyte);
  }
}

TEST(StoreMemoryTest, TheStoreAndTheOtherWorkShareOneLimit) {
  EXPECT_EQ(DivideWorkMemory(kOneMebibyte, std::nullopt).response, UINT64_MAX);
  for (uint64_t limit = 256 * kOneMebibyte; limit < INT64_MAX; limit += limit / 3) {
    const uint64_t store = DefaultStoreMemory(UINT64_MAX, limit);
    const WorkMemory work = DivideWorkMemory(store, limit);
    EXPECT_LE(store + work.responses + work.connections + 3 * work.watch_queue + work.log_entries,
              limit - 64 * kOneMebibyte);
    EXPECT_GE(work.response, 32 * kOneMebibyte);
    EXPECT_GT(work.connections, work.responses) << "an admitted response must not be shed";
  }
}

TEST(StoreMemoryTest, CacheBytesSetsTheBlockCacheAndNothingElse) {
  Config config;
  const StoreMemory usual = DivideStoreMemory(config, 640 * kOneMebibyte);
  EXPECT_EQ(usual.block_cache, 64 * kOneMebibyte);
  config.cache_bytes = 4096 * kOneMebibyte;
  const StoreMemory chosen = DivideStoreMemory(config, 640 * kOneMebibyte);
  EXPECT_EQ(chosen.block_cache, config.cache_bytes);
  EXPECT_EQ(chosen.record_cache, usual.record_cache);
  EXPECT_EQ(chosen.write_buffer, usual.write_buffer);
}

}  // namespace
}  // namespace holdfast::server
