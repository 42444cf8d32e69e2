// Steps that compact the history and rewrite a large value, and the checker of the members' disk
// use (G14).
#include <filesystem>

#include "tests/simulation/data_clients.h"
#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

constexpr size_t kLargeValueBytes = size_t{400} << 10;
constexpr int kRewrites = 30;
constexpr int kRewritesPerCompaction = 4;
// The allowance for the live keys, RocksDB's own files, and the segment that is being written.
constexpr uint64_t kOverheadBytes = uint64_t{5} << 20;
// While there is space, the default compaction keeps 15 minutes, and runs once a minute.
constexpr absl::Duration kRecentHistoryTime = absl::Minutes(17);

const State kQuotaReached("the quota refuses a write");
const State kSpaceFreed("a compaction frees the space of a rewritten value");

bool Compact(World& world, const std::string& revision) {
  const Periods::Scope compaction(world.compactions);
  return world.Run({"compact", revision}).ok();
}

uint64_t StoreBytes(const Member* member) {
  uint64_t bytes = 0;
  for (const auto& entry :
       std::filesystem::recursive_directory_iterator(member->DataDir() + "/db")) {
    if (entry.is_regular_file()) bytes += entry.file_size();
  }
  return bytes;
}

}  // namespace

void CompactHistory(World& world, Dice dice) {
  const int64_t newest = world.cluster.store().timeline.last();
  Compact(world, dice.OneIn(2) ? "--all"
                               : std::to_string(std::max<int64_t>(
                                     1, newest - static_cast<int64_t>(dice.Below(30)))));
}

void RewriteLargeValue(World& world, Dice dice) {
  const bool compacts = dice.OneIn(2);
  LogStory("writes {} KiB to one key, {} times", kLargeValueBytes >> 10, kRewrites);
  world.rewrote_large_value = true;
  // Only the default compaction takes the size of the history into account.
  const bool grows = !compacts && world.settings.compacts_by_time;
  const auto may_fill_quota = [&world] { world.quota_may_be_full = world.settings.small_quota; };
  if (grows) may_fill_quota();
  const std::vector<Endpoint> endpoints = OpenEndpoints(world, world.RootUser());
  etcdserverpb::PutRequest put;
  put.set_key("/large");
  for (int i = 1; i <= kRewrites; ++i) {
    put.set_value(world.NewValue("large") + "." + dice.Bytes(kLargeValueBytes));
    if (absl::IsResourceExhausted(PickMember(world, endpoints, dice).client->Put(put).status)) {
      kQuotaReached.Reach();
    }
    Sleep(dice.Seconds(0, 0.5));
    // A member that is down or behind frees its space late, and may rightly reach the quota.
    if (world.faults.Overlap(Now() - kHealingTime, Now())) may_fill_quota();
    if (!compacts || i % kRewritesPerCompaction != 0) continue;
    if (!Compact(world, "--all")) may_fill_quota();
    Sleep(absl::Seconds(3));
  }
  world.compacted_large_value = compacts;
}

void SettleSpace(World& world) {
  if (!world.rewrote_large_value) return;
  const bool is_compacted = world.compacted_large_value || world.settings.compacts_by_time;
  if (!is_compacted) Sleep(kRecentHistoryTime);
  const bool freed = world.Await(
      is_compacted ? Judge<"G14/space-is-not-freed">() : Judge<"G14/history-outgrows-its-limit">(),
      "the stores to shrink to their live data and history limit", [&] {
        return std::ranges::all_of(world.cluster.Members(), [](const Member* member) {
          return StoreBytes(member) <= kHistoryLimitBytes + kOverheadBytes;
        });
      });
  if (freed) kSpaceFreed.Reach();
}

}  // namespace holdfast::simulation
