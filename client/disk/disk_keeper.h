// The thread that keeps the last-known-good copies of one client's mirrors on disk, and looks for
// operators' files. Slow or broken disks hold up nobody else
// (the few bytes of a trial are written by the feed itself: client/disk/last_good.h).
//
// Threads: the methods from the scheduler's thread. What is asked for is kept as "the newest of
// each kind" per prefix, so nothing can queue up.
#pragma once

#include <condition_variable>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/time/time.h"
#include "client/disk/last_good.h"
#include "client/process/scheduler.h"

namespace holdfast::internal {

class DiskKeeper {
 public:
  // The cache of a prefix is written at most so often.
  static constexpr absl::Duration kWriteEvery = absl::Seconds(1);
  static constexpr absl::Duration kPollOverrideEvery = absl::Milliseconds(500);

  // Told on the scheduler's thread. `written` with ALREADY_EXISTS: the cache has newer data.
  struct Events {
    absl::AnyInvocable<void(uint64_t build, uint64_t revision, const absl::Status&)> written;
    absl::AnyInvocable<void(absl::StatusOr<LastGood::Override>)> override_changed;
    absl::AnyInvocable<void(const absl::Status&)> problem;  // It leaves the cache usable.
    absl::AnyInvocable<void()> needs_repair;  // The written data has to be written again.
  };

  explicit DiskKeeper(std::shared_ptr<Scheduler> scheduler);
  // Writes what is still to be written (with as much patience as the disk needs), then ends.
  ~DiskKeeper();

  // Before Start. Returns the slot's number.
  size_t Add(LastGood* files, Events events);
  void Start();

  struct Generation {
    uint64_t build = 0;  // the mirror's own name for the data
    CacheUpdate update;
    // These keys leave the operator's file once the records that make them needless are on disk.
    Override ended_override = {};
  };
  void Write(size_t slot, Generation generation);
  void NoteClaim(size_t slot, GenerationInfo info);
  // Saves the last valid records of live values. Like cache files, they are written at intervals.
  void SaveLiveValues(size_t slot, const protocol::StoreId& store, std::vector<Entry> records);
  void SaveTime(size_t slot, absl::Time at_boot);
  // The caller supplies the timer, so that an idle client has only one.
  void PollOverridesIfDue();
  void MarkGood(size_t slot, uint64_t revision);
  void ForgetSuspects(size_t slot);
  // With what waits to be written. A failure is told as `written`, of build 0.
  void RemoveAll(size_t slot);
  // Blocks until all that was asked for has been tried, due or not. From any thread but its own.
  void Flush(Urgency urgency = Urgency::kLastChance);
  // Flushes, and keeps the thread idle for as long as the result exists.
  std::unique_lock<std::mutex> FlushAndHold();

 private:
  struct Slot {
    LastGood* files = nullptr;
    std::shared_ptr<Events> events;
    std::optional<Generation> generation;
    std::optional<GenerationInfo> claim;
    std::optional<uint64_t> good;
    std::optional<absl::Time> time_at_boot;
    std::map<std::string, Entry> live_values;  // By key.
    protocol::StoreId store_of_live_values;
    bool forget_suspects = false;
    bool remove_all = false;
    // The thread's own.
    absl::Duration next_write;
    absl::Duration next_live_write;
  };
  void Loop();
  // What is due of a slot; if it is urgent, whether it is due or not.
  void Serve(Slot& slot, std::unique_lock<std::mutex>& lock, Urgency urgency);
  void WriteRecords(Slot& slot, std::unique_lock<std::mutex>& lock, Urgency urgency);
  void WriteLiveValues(Slot& slot, std::unique_lock<std::mutex>& lock);
  void PollOverride(Slot& slot);

  const std::shared_ptr<Scheduler> scheduler_;
  std::mutex mutex_;
  std::condition_variable wake_;
  bool stop_ = false;
  bool work_ = false;
  bool polls_overrides_ = true;
  absl::Duration next_poll_;
  bool is_idle_ = true;
  std::condition_variable flushed_;
  Urgency urgency_ = Urgency::kNormal;  // Of the next round.
  uint64_t flushes_asked_ = 0;
  uint64_t flushes_done_ = 0;
  std::vector<std::unique_ptr<Slot>> slots_;
  std::thread thread_;
};

}  // namespace holdfast::internal
