// Several workers share a disk cache. At each of their file calls, the test builds what a kill and
// what a power cut would leave, and starts from that without a network. A worker may also be
// stopped at that call while others go on, be killed in the middle of it, or get an error.
#include <algorithm>
#include <array>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <gtest/gtest.h>

#include "base/rng.h"
#include "client/disk/last_good.h"
#include "tests/client/cache_fixture.h"
#include "tests/client/cached_mirror.h"
#include "tests/client/watched_disk.h"
#include "tests/scratch_dir.h"
#include "tests/seed.h"

namespace holdfast::test {
namespace {

using internal::LastGood;
using internal::Loaded;
using Call = WatchedDisk::Call;
using Fate = WatchedDisk::Fate;

constexpr uint64_t kCrashSeeds = 20;
constexpr int kActionsPerRun = 250;
constexpr uint64_t kKeysOfRun = 8;

using Reached = std::map<std::string, int>;

class CrashRun {
 public:
  CrashRun(uint64_t seed, Reached* reached)
      : rng_(seed),
        reached_(*reached),
        may_revoke_(seed % 4 != 0),
        is_cold_(seed % 3 == 0),
        has_errors_(seed % 5 < 2) {
    CachedMirror store = {.may_revoke = may_revoke_};
    // A small file is rewritten for each change, unless that may be a revocation.
    if (rng_.OneIn(2)) store.Put(kKeysOfRun, std::string(size_t{100} << 10, 'v'));
    store.Put(kKeysOfRun + 1, "first");
    history_[store.revision] = {store, Now()};
  }

  void Run() {
    if (!is_cold_) {
      Act(workers_[0], &CrashRun::Start);
      Act(workers_[0], &CrashRun::Write);
    }
    has_faults_ = true;
    for (int i = 0; i < kActionsPerRun && !testing::Test::HasFailure(); ++i) TakeTurn();
    has_faults_ = false;
    // Once the faults have ended, any one worker brings the cache up to date.
    Worker& last = workers_[rng_.Below(workers_.size())];
    if (last.files == nullptr) Act(last, &CrashRun::Start);
    for (int i = 0; i < 2; ++i) {
      machine_.Advance(absl::Minutes(2));
      Act(last, &CrashRun::Reconnect);
      Act(last, &CrashRun::Write);
    }
    EXPECT_EQ(synced_, store().revision);
    has_failed_call_ = false;
    CheckStarts();
  }

 private:
  struct Revision {
    CachedMirror data;
    absl::Duration committed_at;
  };
  struct Worker {
    std::unique_ptr<LastGood> files;  // Null while it is not running.
    CachedMirror mirror;
    internal::Claim claim;
    std::optional<CachedMirror> written;  // What the last write has confirmed.
    bool is_feeding = false;
    bool is_writing = false;
    bool is_killed = false;
  };
  using Action = void (CrashRun::*)(Worker&);

  absl::Duration Now() const { return absl::Nanoseconds(machine_.clock->Sample().boot_ns); }
  const CachedMirror& store() const { return history_.rbegin()->second.data; }
  std::unique_ptr<LastGood> Open(const std::string& dir) const {
    return LastGood::Open({.dir = dir,
                           .prefix = "/config/",
                           .keep_generations = keep_generations_,
                           .surroundings = machine_.surroundings()})
        .value();
  }

  void TakeTurn() {
    machine_.Advance(absl::Milliseconds(1 + rng_.Below(400)));
    if (rng_.OneIn(3)) return Commit();
    Worker& worker = workers_[rng_.Below(workers_.size())];
    if (worker.is_feeding || worker.is_writing || worker.is_killed) return;
    constexpr std::array kActions = {&CrashRun::Follow,    &CrashRun::Follow, &CrashRun::Reconnect,
                                     &CrashRun::Reconnect, &CrashRun::Write,  &CrashRun::Write,
                                     &CrashRun::Claim,     &CrashRun::Claim,  &CrashRun::Reject};
    Act(worker, worker.files == nullptr ? &CrashRun::Start : kActions[rng_.Below(kActions.size())]);
  }

  // Few keys change, so that a key is often created and deleted while a worker sees neither.
  void Commit() {
    CachedMirror next = store();
    const uint64_t bytes = rng_.OneIn(2) ? 0 : 1 + rng_.Below(rng_.OneIn(3) ? 60'000 : 100);
    next.Put(rng_.Below(keys_), std::string(bytes, 'v'));
    next.changed = {};
    history_[next.revision] = {next, Now()};
  }

  void Act(Worker& worker, Action action) {
    bool& is_busy = action == &CrashRun::Write ? worker.is_writing : worker.is_feeding;
    is_busy = true;
    running_.push_back(&worker);
    const absl::Duration slept_before = disk_.TakeSleep();
    (this->*action)(worker);
    const absl::Duration slept = disk_.TakeSleep();
    EXPECT_LT(slept, absl::Seconds(1)) << "a stopped worker has delayed another";
    if (slept > absl::ZeroDuration()) ++reached_["waits for a stopped worker"];
    WatchedDisk::Sleep(slept_before);
    is_busy = false;
    if (worker.is_killed && !worker.is_writing) {
      worker.files.reset();
      worker = {};
    }
    running_.pop_back();
  }

  void Start(Worker& worker) {
    worker.files = Open(dir_.path());
    const absl::StatusOr<Loaded> loaded = worker.files->Load(nullptr);
    worker.mirror = loaded.ok() ? history_.at(loaded->info.claim.revision).data : store();
    worker.mirror.changed = internal::ChangedKeys(
        worker.mirror.digest, loaded.ok() ? loaded->info.revision : worker.mirror.revision);
    if (!loaded.ok()) return Serve(worker);
    worker.claim = loaded->info.claim;
    worker.mirror.withdrawals = loaded->withdrawals;
    worker.written = history_.at(loaded->info.revision).data;
  }

  void Serve(Worker& worker) {
    if (!may_revoke_) return;
    const absl::Status status = worker.files->NoteChange(worker.mirror.TakeUpdate(worker.claim));
    if (worker.is_killed) return;
    EXPECT_TRUE(status.ok() || has_failed_call_) << status;
    if (!status.ok()) ++reached_["serves a change that it cannot log"];
    served_ = std::max(served_, worker.mirror.revision);
  }

  void MoveTo(Worker& worker, uint64_t revision) {
    const protocol::RecordDigest before = worker.mirror.digest;
    worker.mirror.JumpTo(history_.at(revision).data);
    // A mirror does not always know the keys, for example after it has gone back.
    if (rng_.OneIn(10))
      worker.mirror.changed = internal::ChangedKeys(worker.mirror.digest, revision);
    if (revision >= worker.mirror.withdrawals.until) worker.mirror.withdrawals = {};
    // A bookmark raises the revision without the log.
    if (worker.mirror.digest != before || rng_.OneIn(5)) Serve(worker);
  }

  void Follow(Worker& worker) {
    const uint64_t revision = worker.mirror.revision + 1 + rng_.Below(3);
    MoveTo(worker, std::min(revision, store().revision));
  }

  void Reconnect(Worker& worker) {
    worker.claim = {.at = machine_.clock->Sample(),
                    .extra = absl::ZeroDuration(),
                    .proof = Proof::kProven,
                    .revision = store().revision};
    MoveTo(worker, store().revision);
    if (rng_.OneIn(2)) Claim(worker);
  }

  // The worker stays at its revision, and withdraws a key until the store's.
  void Reject(Worker& worker) {
    const uint64_t until = store().revision;
    if (!may_revoke_ || worker.mirror.revision == until) return;
    const std::string key = "/config/" + std::to_string(until);
    auto keys = std::make_shared<internal::WithdrawnKeys>(internal::WithdrawnKeys{key});
    if (const auto& earlier = worker.mirror.withdrawals.withdrawn) keys->insert_range(*earlier);
    worker.mirror.withdrawals = {.withdrawn = std::move(keys), .until = until};
    const absl::Status status = worker.files->NoteChange(worker.mirror.TakeUpdate(worker.claim));
    if (!worker.is_killed && status.ok()) withdrawn_[key] = until;
  }

  void Write(Worker& worker) {
    const CachedMirror data = worker.mirror;
    const internal::Urgency urgency =
        rng_.OneIn(8) ? internal::Urgency::kLastChance : internal::Urgency::kNormal;
    worker.written.reset();
    const absl::Status status =
        worker.files->WriteRecords(worker.mirror.TakeUpdate(worker.claim), urgency);
    if (worker.is_killed) return;
    EXPECT_TRUE(status.ok() || absl::IsAborted(status) || absl::IsAlreadyExists(status) ||
                (has_faults_ && has_failed_call_))
        << status;
    if (!status.ok()) return;
    worker.written = data;
    synced_ = std::max(synced_, data.revision);
  }

  void Claim(Worker& worker) {
    if (!worker.written.has_value() || worker.written->digest != worker.mirror.digest) return;
    internal::GenerationInfo info = {worker.mirror.store, worker.written->revision, worker.claim};
    info.claim.revision = worker.mirror.revision;
    if (absl::IsDataLoss(worker.files->NoteClaim(info))) ++reached_["asks for a repair"];
  }

  Fate BeforeCall(Call call) {
    if (running_.empty()) return Fate::kRuns;
    Worker& worker = *running_.back();
    if (worker.is_killed) return Fate::kIsLost;
    CheckStarts();
    if (!has_faults_) return Fate::kRuns;
    if (running_.size() < workers_.size() && rng_.OneIn(8)) {
      for (uint64_t left = rng_.Below(12); left > 0; --left) TakeTurn();
    }
    // The feeding thread goes on while the disk thread waits for a sync.
    if (call == Call::kSync && worker.is_writing && !worker.is_feeding && rng_.OneIn(3)) {
      Commit();
      Act(worker, &CrashRun::Follow);
    }
    if (worker.is_killed) return Fate::kIsLost;
    if (has_errors_ && call != Call::kChangeOfNames && rng_.OneIn(15)) {
      has_failed_call_ = true;
      return Fate::kIsTorn;
    }
    if (!rng_.OneIn(25)) return Fate::kRuns;
    ++reached_[call == Call::kWrite ? "tears a write" : "is killed at another call"];
    worker.is_killed = true;
    return Fate::kIsTorn;
  }

  void CheckStarts() {
    const auto is_data = [](const std::string& name) {
      return name.contains(".0000") || name.contains(".floor");
    };
    for (const bool after_power_cut : {false, true}) {
      if (testing::Test::HasFailure()) return;
      SCOPED_TRACE(after_power_cut ? "after a power cut" : "after a kill");
      const std::string image = images_.path() + "/cache";
      disk_.Inspect(image, after_power_cut, is_data,
                    [&] { CheckStart(Open(image)->Load(nullptr), after_power_cut); });
    }
  }

  void CheckStart(const absl::StatusOr<Loaded>& loaded, bool after_power_cut) {
    ++reached_[loaded.ok() ? "starts" : "has no cache"];
    if (synced_ != 0 && !(may_revoke_ && has_failed_call_)) {
      ASSERT_EQ(loaded.status(), absl::OkStatus());
    }
    if (!loaded.ok()) return;
    if (loaded->generation > 1 && loaded->step > 0) ++reached_["starts from a later log"];
    const internal::Claim& claim = loaded->info.claim;
    protocol::RecordDigest digest;
    loaded->entries.ForEach(
        [&](const EntryView& one) { digest.Add(internal::DigestOfEntry(one)); });
    ASSERT_EQ(digest, history_.at(loaded->info.revision).data.digest);
    ASSERT_EQ(digest, history_.at(claim.revision).data.digest);
    const auto missed =
        std::find_if(history_.upper_bound(claim.revision), history_.end(),
                     [&](const auto& one) { return one.second.data.digest != digest; });
    if (missed != history_.end()) {
      ASSERT_GE(claim.extra + base::Elapsed(claim.at, machine_.clock->Sample()),
                Now() - missed->second.committed_at);
    }
    // Without revocations, a worker that has no proof may replace newer data.
    if (!may_revoke_) return;
    const uint64_t kept = after_power_cut ? synced_ : std::max(synced_, served_);
    if (kept != 0 && digest != history_.at(kept).data.digest) {
      ASSERT_GE(claim.revision, kept);
    }
    if (after_power_cut) return;
    for (const auto& [key, until] : withdrawn_) {
      if (claim.revision >= until) continue;
      ++reached_["starts with a withdrawn key"];
      const internal::Withdrawals::Keys& keys = loaded->withdrawals.withdrawn;
      ASSERT_TRUE(keys != nullptr && keys->contains(key)) << key;
    }
  }

  base::Rng rng_;
  Reached& reached_;
  const bool may_revoke_;
  const bool is_cold_;  // If true, the workers also race for the first cache file.
  const bool has_errors_;
  const uint64_t keys_ = rng_.OneIn(2) ? 1 : 2 + rng_.Below(kKeysOfRun - 1);
  const int keep_generations_ = rng_.OneIn(2) ? 1 : 3;
  const ScratchDir dir_{MemoryDirectory()};
  const ScratchDir images_{MemoryDirectory()};
  Machine machine_;
  std::map<uint64_t, Revision> history_;
  uint64_t served_ = 0;  // The newest revision that a worker has served as a change.
  uint64_t synced_ = 0;  // The newest revision whose write was acknowledged.
  std::map<std::string, uint64_t> withdrawn_;  // Each with the revision that ends it.
  bool has_faults_ = false;
  bool has_failed_call_ = false;  // With revocations, that may cost the cache.
  std::vector<Worker*> running_;  // All but the last are stopped at a call.
  WatchedDisk disk_{dir_.path(), &rng_, [this](Call call) { return BeforeCall(call); }};
  std::array<Worker, 3> workers_;
};

TEST(CacheCrashTest, AStartAfterAKillOrAPowerCutAtAnyCallKeepsTheGuarantees) {
  Reached reached;
  const std::vector<uint64_t> seeds = TestSeeds(kCrashSeeds);
  for (const uint64_t seed : seeds) {
    SCOPED_TRACE(testing::Message() << "HOLDFAST_SEED=" << seed);
    CrashRun(seed, &reached).Run();
    if (HasFailure()) return;
  }
  if (seeds.size() < kCrashSeeds) return;
  for (const char* const state :
       {"starts from a later log", "starts with a withdrawn key", "waits for a stopped worker",
        "asks for a repair", "serves a change that it cannot log", "tears a write",
        "is killed at another call"}) {
    EXPECT_GT(reached[state], 0) << state;
  }
  RecordProperty("starts", reached["starts"]);
}

}  // namespace
}  // namespace holdfast::test
