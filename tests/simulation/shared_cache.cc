// A step in which the workers of one machine share the disk cache of a fail-closed prefix of
// tokens. They are cut off, paused and killed one by one, so each has seen another part of the
// history. Every process that starts from the cache must serve a state of the store (G5) with a
// correct age (G4), which has all changes that any process has served (G6). It must find what a
// connected worker has had time to save (G16).
//
// The step uses only the library's public interface, and knows nothing about the cache's files.
#include <algorithm>
#include <memory>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "base/steady.h"
#include "holdfast/client.h"
#include "tests/simulation/steps.h"
#include "tests/simulation/world.h"

namespace holdfast::simulation {
namespace {

constexpr uint64_t kTokens = 3;
// These keys give a large prefix more than 16 KiB, from which on a cache appends its changes.
constexpr int kPaddingKeys = 6;
constexpr size_t kPaddingBytes = 3000;
constexpr absl::Duration kTokenWriteTimeout = absl::Seconds(2);
// A worker reads after each change, and otherwise this often.
constexpr absl::Duration kTokenReadInterval = absl::Milliseconds(500);
// A worker that has been current for this long must have saved its data and its age. This is
// kCachingTime, and one more second by which a paused worker may delay the others.
constexpr absl::Duration kSharedCachingTime = absl::Seconds(4);

const State kWorkerDiesAfterChange("a worker is killed just after it has served a change");
const State kOnlyWitnessDies("the only worker that has served a change is killed");
const State kWorkerMissesToken("a worker misses the creation and the deletion of a token");
const State kStartBesidePausedWorker("a process starts from a shared cache beside a paused worker");
const State kStartAheadOfWorker("a start from a shared cache has newer data than a running worker");
const State kSharedStartAfterPowerCut("a process starts from a shared cache after a power cut");
const State kSharedCacheIsTooOld("a process refuses to serve an old shared cache");

// What the processes of the machine have in common, and what they have served so far.
struct SharingMachine {
  Host* host = nullptr;
  std::string prefix;
  absl::Duration age_limit;
  // The read with the highest revision since the last change of stores, and since the last boot.
  const ObservedRead* newest = nullptr;
  // The last time at which a worker had been current for kSharedCachingTime.
  Moment cached_at = -kNever;
  const ObservedRead* last_change = nullptr;  // The first read of the newest data.
};

// One place for a process on that machine.
struct WorkerSlot {
  Process* process = nullptr;
  bool dies_after_change = false;
  const ObservedRead* last_read = nullptr;

  bool IsRunning() const { return process != nullptr && process->alive(); }
  bool IsListening() const { return IsRunning() && !process->paused && !process->cut_off; }
};

// The program that mirrors the tokens. It records its reads for the checkers.
class TokenReader {
 public:
  TokenReader(World& world, SharingMachine& machine, WorkerSlot& slot)
      : world_(world), machine_(machine), slot_(slot), at_start_(machine) {}

  // Serves until the process is killed, unless `reads_once`.
  int Run(bool reads_once) {
    const bool is_offline = ThisProcess()->cut_off;
    ClientOptions options = world_.LibraryOptions();
    options.prefixes = {{machine_.prefix, Policy::FailClosedAfter(machine_.age_limit)}};
    const absl::StatusOr<std::unique_ptr<Client>> client = Client::Open(options);
    Judge<"G16/shared-cache-has-no-data">()
        .Unless(at_start_.cached_at == -kNever, "it has never had valid data")
        .When(HasBootedSince(at_start_.cached_at), "after-power-cut")
        .Expect(client.ok(), "{}", client.status().ToString());
    if (!client.ok()) return 1;
    Mirror& mirror = *(*client)->mirror(machine_.prefix);
    const absl::Status first = Read(mirror);
    if (is_offline && ThisProcess()->cut_off) CheckOfflineStart(first);
    if (reads_once) return 0;
    mirror.OnChange([this](const MirrorSnapshot&, const MirrorSnapshot&) {
      const std::scoped_lock lock(mutex_);
      has_changed_ = true;
      changed_.Signal();
    });
    while (true) {
      AwaitChange();
      Read(mirror).IgnoreError();
    }
  }

 private:
  bool HasBootedSince(Moment time) const { return machine_.host->booted_at > time; }

  void AwaitChange() {
    std::unique_lock lock(mutex_);
    changed_.WaitFor(&lock, kTokenReadInterval, [this] { return has_changed_; });
    has_changed_ = false;
  }

  absl::Status Read(const Mirror& mirror) {
    const Result<MirrorSnapshot> read = mirror.Snapshot();
    NoteCurrency(read.ok() && read->fresh.source() != Source::kDisk &&
                 read->fresh.Within(kFreshWithin) && !ThisProcess()->cut_off);
    if (!read.ok()) return read.status();
    const ObservedRead* const previous = slot_.last_read;
    const ObservedRead& reading = Record(read->value, read->fresh);
    if (previous != nullptr && previous->values == reading.values) return absl::OkStatus();
    if (machine_.newest == &reading) machine_.last_change = &reading;
    LogStory("serves revision {}, {} old", reading.revision, SecondsText(reading.age));
    if (previous != nullptr && slot_.dies_after_change) {
      LogStory("is killed");
      kWorkerDiesAfterChange.Reach();
      Kill(ThisProcess());
    }
    return absl::OkStatus();
  }

  // A gap between two reads means that the process was paused.
  void NoteCurrency(bool is_current) {
    const bool had_gap = Now() - std::exchange(read_at_, Now()) > 2 * kTokenReadInterval;
    if (!is_current || had_gap) current_since_ = Now();
    if (Now() - current_since_ >= kSharedCachingTime) machine_.cached_at = Now();
  }

  // CheckReads compares the result with the timelines, which covers G4 and G5.
  const ObservedRead& Record(const MirrorSnapshot& snapshot, const Freshness& fresh) {
    ObservedRead& reading = world_.seen.reads.emplace_back(ObservedRead{
        .user = name_,
        .path = name_,
        .range = machine_.prefix,
        .began = Now(),
        .ended = Now(),
        .revision = static_cast<int64_t>(fresh.revision()),
        .from_mirror = true,
        .age = fresh.proof() == Proof::kProven ? fresh.MaxAge() : absl::InfiniteDuration()});
    for (const Entry& entry : snapshot.Entries())
      reading.values[entry.key] = AbbreviateValue(entry.value);
    if (const ObservedRead* const served = at_start_.newest) {
      const Case undone =
          Judge<"G6/shared-cache-undoes-revocation">()
              .Unless(HasBootedSince(served->ended), "the power was cut since it was served")
              .Unless(!IsOfPresentStore(*served), kBetweenStores);
      reading.requirements.push_back({.check = undone, .revision = served->revision});
    }
    const ObservedRead* const newest = machine_.newest;
    if (newest == nullptr || HasBootedSince(newest->ended) || !IsOfPresentStore(*newest) ||
        (IsOfPresentStore(reading) && reading.revision > newest->revision)) {
      machine_.newest = &reading;
    }
    slot_.last_read = &reading;
    return reading;
  }

  bool IsOfPresentStore(const ObservedRead& reading) const {
    return world_.StoreDuring(reading.ended - reading.age, Now()) != nullptr;
  }

  // The cache must have an age at least as good as the one with which that worker's period began.
  // No age passes to other data, so a change that was served since then has that reader's age.
  void CheckOfflineStart(const absl::Status& status) const {
    const Moment period_began = at_start_.cached_at - kSharedCachingTime;
    Moment proven_at = period_began - kFreshWithin;
    if (const ObservedRead* const change = machine_.last_change;
        change != nullptr && change->ended > period_began) {
      proven_at = std::min(proven_at, change->ended - change->age - kFreshWithin);
    }
    const bool may_be_too_old = Now() - proven_at > machine_.age_limit - kTokenReadInterval;
    const bool follows_power_cut = HasBootedSince(at_start_.cached_at);
    if (!status.ok()) LogStory("refuses to serve: {}", status.ToString());
    if (!status.ok() && may_be_too_old) kSharedCacheIsTooOld.Reach();
    if (status.ok() && follows_power_cut && at_start_.cached_at != -kNever)
      kSharedStartAfterPowerCut.Reach();
    Judge<"G16/shared-cache-is-not-served">()
        .Unless(may_be_too_old, "its data is older than its policy allows")
        .Unless(follows_power_cut, "a power cut may lose the newest proofs of age")
        .Unless(world_.StoreDuring(proven_at, Now()) == nullptr, kBetweenStores)
        .Expect(status.ok(), "a worker was current until {}, but: {}",
                SecondsText(at_start_.cached_at), status.ToString());
  }

  World& world_;
  SharingMachine& machine_;
  WorkerSlot& slot_;
  const SharingMachine at_start_;
  const std::string name_ = fmt::format("process {} of {}", ThisProcess()->id, machine_.host->name);
  Moment read_at_ = -kNever;
  Moment current_since_;
  std::mutex mutex_;
  base::SteadyCondVar changed_;
  bool has_changed_ = false;
};

// Writes the tokens, and disturbs the workers.
class SharedCacheStep {
 public:
  SharedCacheStep(World& world, Dice dice, bool is_large)
      : world_(world), dice_(dice), writer_(Client::Open(world.LibraryOptions()).value()) {
    machine_.host = world.AddClientHost("shared-cache", dice_);
    machine_.host->may_lose_power = true;
    machine_.prefix = fmt::format("/tokens/{}/", machine_.host->name);
    machine_.age_limit = absl::Seconds(dice_.Pick({12, 30, 3600}));
    Put("admin");
    for (int i = 0; is_large && i < kPaddingKeys; ++i)
      Put(fmt::format("padding{}", i), kPaddingBytes);
  }

  // The processes refer to this object.
  ~SharedCacheStep() {
    for (WorkerSlot& worker : workers_) {
      if (worker.IsRunning()) Kill(worker.process);
    }
  }

  void RunRandomEvents() {
    StartWorkers(dice_.Pick({2, 2, 2, 3, 4}));
    Sleep(dice_.Seconds(0, 8));
    for (uint64_t rounds = 5 + dice_.Below(5); rounds > 0; --rounds) RunRound();
  }

  // One worker serves a new token and dies. The other is cut off until the token is deleted, so its
  // data never changes, and it goes on proving that data current.
  void RunMissedToken() {
    StartWorkers(2);
    Sleep(2 * kSharedCachingTime);
    // A cache may save a change that closely follows another in a different way.
    Put("guest");
    Sleep(absl::Milliseconds(300));
    workers_[0].dies_after_change = true;
    CutOff(workers_[1], /*resets=*/true);
    CreateAndDeleteToken(absl::Milliseconds(200));
    Repair(workers_[1]);
    Sleep(2 * kSharedCachingTime);
    StartOffline();
    Kill(workers_[1].process);
    StartOffline();
  }

 private:
  // A failed write only makes the round less interesting.
  bool Put(const std::string& name, size_t padding = 0) {
    const std::string value = world_.NewValue("token") + std::string(padding, '.');
    const auto result =
        writer_->Put(machine_.prefix + name, value, {.deadline = kTokenWriteTimeout});
    if (result.ok()) LogStory("writes {} at revision {}", name, result->token.revision);
    return result.ok();
  }

  bool Delete(const std::string& name) {
    const auto result = writer_->Delete(machine_.prefix + name, {.deadline = kTokenWriteTimeout});
    if (!result.ok() || result->deleted == 0) return false;
    LogStory("deletes {} at revision {}", name, result->token.revision);
    return true;
  }

  void ChangeToken() {
    const std::string name = fmt::format("k{}", dice_.Below(kTokens));
    if (dice_.OneIn(2) && Delete(name)) return;
    Put(name, dice_.OneIn(8) ? dice_.Below(2 * kPaddingBytes) : 0);
  }

  void CreateAndDeleteToken(absl::Duration lifetime) {
    const bool had_listener = std::ranges::any_of(workers_, &WorkerSlot::IsListening);
    if (!Put("brief")) return;
    Sleep(lifetime);
    if (had_listener && std::ranges::none_of(workers_, &WorkerSlot::IsListening))
      kOnlyWitnessDies.Reach();
    const auto misses = [](const WorkerSlot& one) { return one.IsRunning() && !one.IsListening(); };
    if (Delete("brief") && std::ranges::any_of(workers_, misses)) kWorkerMissesToken.Reach();
  }

  void Start(WorkerSlot& slot, bool is_offline, bool reads_once = false) {
    const std::string name = fmt::format("{}-p{}", machine_.host->name, ++processes_started_);
    LogStory("starts {}{}", name, is_offline ? " without a network" : "");
    slot = {};
    slot.process = StartProcess(machine_.host, name, [this, &slot, reads_once] {
      return TokenReader(world_, machine_, slot).Run(reads_once);
    });
    slot.process->cut_off = is_offline;
  }

  void StartWorkers(int count) {
    workers_.resize(count);
    for (WorkerSlot& worker : workers_) Start(worker, /*is_offline=*/false);
  }

  // Starts a process without a network, and waits until it has read once and ended.
  void StartOffline() {
    WorkerSlot slot;
    Start(slot, /*is_offline=*/true, /*reads_once=*/true);
    while (slot.IsRunning()) Sleep(kTokenReadInterval);
    for (const WorkerSlot& worker : workers_) {
      if (slot.last_read == nullptr || !worker.IsRunning() || worker.last_read == nullptr) continue;
      if (worker.process->paused) kStartBesidePausedWorker.Reach();
      if (worker.last_read->revision < slot.last_read->revision &&
          worker.last_read->values != slot.last_read->values) {
        kStartAheadOfWorker.Reach();
      }
    }
  }

  // Without a reset, the worker later receives what the member has sent meanwhile.
  static void CutOff(WorkerSlot& worker, bool resets) {
    LogStory("cuts {} off{}", worker.process->name, resets ? ", and resets its connections" : "");
    worker.process->cut_off = true;
    if (resets) ResetConnections(worker.process);
  }

  void Disturb(WorkerSlot& worker) {
    if (!worker.IsListening() || dice_.OneIn(4)) return;
    if (dice_.OneIn(3)) {
      worker.dies_after_change = true;
    } else if (!dice_.OneIn(4)) {
      CutOff(worker, /*resets=*/!dice_.OneIn(3));
    } else {
      LogStory("pauses {}", worker.process->name);
      Pause(worker.process);
    }
  }

  // Kills or pauses a worker that may be saving the change which has just been made.
  void Interrupt(WorkerSlot& worker) {
    Sleep(dice_.Seconds(0, dice_.Pick({0.005, 0.05, 1.0})));
    if (!worker.IsRunning()) return;
    const bool kills = dice_.OneIn(2);
    LogStory("{} {}", kills ? "kills" : "pauses", worker.process->name);
    kills ? Kill(worker.process) : Pause(worker.process);
  }

  static void Repair(WorkerSlot& worker) {
    if (!worker.IsRunning() || worker.IsListening()) return;
    LogStory("lets {} continue", worker.process->name);
    worker.process->cut_off = false;
    Resume(worker.process);
  }

  void Reboot() {
    LogStory("cuts the power of {}", machine_.host->name);
    CutPower(machine_.host);
    Sleep(dice_.Seconds(1, 3));
    Boot(machine_.host);
  }

  // Disturbs some workers, changes the tokens, lets most of the workers catch up in a quiet period,
  // and then looks at the cache. Those that have died are replaced only after that.
  void RunRound() {
    for (uint64_t changes = dice_.Pick({0, 1, 1, 5}); changes > 0; --changes) {
      ChangeToken();
      Sleep(dice_.Seconds(0, 0.5));
    }
    for (WorkerSlot& worker : workers_) Disturb(worker);
    dice_.OneIn(3) ? ChangeToken() : CreateAndDeleteToken(dice_.Seconds(0, dice_.Pick({0.3, 2.0})));
    if (dice_.OneIn(3)) Interrupt(workers_[dice_.Below(workers_.size())]);
    if (dice_.OneIn(10)) Reboot();
    if (dice_.OneIn(3)) StartOffline();
    for (WorkerSlot& worker : workers_) {
      if (!dice_.OneIn(4)) Repair(worker);
    }
    Sleep(dice_.Seconds(0, dice_.Pick({1.0, 6.0, 10.0})));
    if (!dice_.OneIn(4)) StartOffline();
    for (WorkerSlot& worker : workers_) {
      if (dice_.OneIn(2)) Repair(worker);
      if (!worker.IsRunning()) Start(worker, /*is_offline=*/dice_.OneIn(5));
    }
    Sleep(dice_.Seconds(0, 3));
  }

  World& world_;
  Dice dice_;
  const std::unique_ptr<Client> writer_;
  SharingMachine machine_;
  std::vector<WorkerSlot> workers_;
  int processes_started_ = 0;
};

}  // namespace

void ShareCacheAmongWorkers(World& world, Dice dice, const StepOptions& options) {
  SharedCacheStep step(world, dice, options.Text("size") == "large");
  options.Text("events") == "random" ? step.RunRandomEvents() : step.RunMissedToken();
}

}  // namespace holdfast::simulation
