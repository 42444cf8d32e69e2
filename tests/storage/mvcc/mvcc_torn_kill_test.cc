// Runs commits, checkpoints and defragmentations concurrently, and kills the process at a random
// point. The store and its checkpoints must contain only complete commits. mvcc_torn_test.cc tests
// the most important interleavings deterministically.
#include <signal.h>
#include <unistd.h>

#include <atomic>
#include <cstdlib>
#include <filesystem>
#include <optional>
#include <string>
#include <thread>

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "base/check.h"
#include "base/rng.h"
#include "storage/mvcc/mvcc_store.h"
#include "tests/storage/mvcc/mvcc_test_util.h"

namespace holdfast::storage {
namespace {

constexpr char kDirVariable[] = "HOLDFAST_MVCC_TORN_DIR";
constexpr char kSeedVariable[] = "HOLDFAST_MVCC_TORN_SEED";
constexpr int kKeys = 1000;
constexpr uint64_t kCommitsMin = 20;
constexpr uint64_t kCommitsMax = 120;

int Rounds() {
  const char* const text = std::getenv("HOLDFAST_KILLS");
  return text == nullptr ? 3 : std::atoi(text);
}

std::string FromEnvironment(const char* name) {
  const char* const text = std::getenv(name);
  return text == nullptr ? "" : text;
}

// Each odd commit writes all keys, and each even one changes none.
void Commit(MvccStore::Writer& writer, uint64_t index) {
  if (index % 2 == 1) {
    const std::string value = std::to_string(index);
    for (int i = 0; i < kKeys; ++i) MustPut(writer, fmt::format("key{:04}", i), value);
  }
  writer.PutMeta("meta", std::to_string(index));
  MustCommit(writer, index);
}

// Returns how the store differs from the state after a complete commit, or an empty string if it
// does not.
std::string DescribeTornCommit(const std::string& dir) {
  const auto store = MvccStore::Open(StoreOptions(dir));
  if (!store.ok()) return store.status().ToString();
  const auto view = (*store)->NewView();
  const uint64_t index = view->applied().index.value;
  if (index == 0) return "";
  const auto meta = view->GetMeta("meta");
  if (!meta.ok() || *meta != std::to_string(index)) {
    return fmt::format("index {} with the meta record of another commit", index);
  }
  const std::string value = std::to_string(index - (index + 1) % 2);
  const RangeResult all = MustRange(*view, Everything());
  if (all.kvs.size() != kKeys) return fmt::format("index {}: {} keys", index, all.kvs.size());
  for (const KeyValue& kv : all.kvs) {
    if (kv.value != value) return fmt::format("index {}: {} is of {}", index, kv.key, kv.value);
  }
  return "";
}

// Ends with SIGKILL after a number of commits that the seed decides, or with exit code 3 if a
// checkpoint was torn.
void WorkUntilKilled() {
  const std::string dir = FromEnvironment(kDirVariable);
  const uint64_t seed = std::stoull(FromEnvironment(kSeedVariable));
  const uint64_t commits = kCommitsMin + base::Rng(seed).Below(kCommitsMax - kCommitsMin);
  const auto store = MustOpen(dir);
  const std::string copy = dir + ".copy";
  std::thread copies([&] {
    std::atomic<bool> stop = false;
    for (;;) {
      CHECK_OK(store->Checkpoint(copy).status());
      if (const std::string torn = DescribeTornCommit(copy); !torn.empty()) {
        fmt::print(stderr, "a copy is torn: {}\n", torn);
        _exit(3);
      }
      std::filesystem::remove_all(copy);
      CHECK_OK(store->Defragment(&stop));
    }
  });
  const auto writer = store->NewWriter();
  for (uint64_t index = 1; index <= commits; ++index) Commit(*writer, index);
  ::kill(::getpid(), SIGKILL);
}

TEST(TornCommitDeathTest, ConcurrentWorkAndKillsNeverTearACommit) {
  // Each round is a fresh process that runs this test from the start, as in
  // mvcc_durability_test.cc.
  testing::FLAGS_gtest_death_test_style = "threadsafe";
  const bool is_child = std::getenv(kDirVariable) != nullptr;
  std::optional<StoreDir> scratch;
  if (!is_child) scratch.emplace();
  const uint64_t first_seed = TestSeed();
  const int rounds = Rounds();
  for (int round = 0; round < rounds && !HasFailure(); ++round) {
    const uint64_t seed = first_seed + static_cast<uint64_t>(round);
    std::string dir;
    if (!is_child) {
      dir = *scratch / fmt::format("round{}", round);
      ::setenv(kDirVariable, dir.c_str(), 1);
      ::setenv(kSeedVariable, std::to_string(seed).c_str(), 1);
    }
    EXPECT_EXIT(WorkUntilKilled(), testing::KilledBySignal(SIGKILL), "");
    if (is_child) continue;
    EXPECT_EQ(DescribeTornCommit(dir), "") << "seed " << seed;
    std::filesystem::remove_all(dir);
    std::filesystem::remove_all(dir + ".copy");
  }
  ::unsetenv(kDirVariable);
  ::unsetenv(kSeedVariable);
}

}  // namespace
}  // namespace holdfast::storage
