#include "client/disk/disk_keeper.h"

#include <algorithm>
#include <utility>

#include "client/process/threads.h"

namespace holdfast::internal {

DiskKeeper::DiskKeeper(std::shared_ptr<Scheduler> scheduler) : scheduler_(std::move(scheduler)) {}

DiskKeeper::~DiskKeeper() {
  {
    std::lock_guard lock(mutex_);
    stop_ = true;
    wake_.notify_one();
  }
  if (thread_.joinable()) thread_.join();
}

size_t DiskKeeper::Add(LastGood* files, Events events) {
  auto slot = std::make_unique<Slot>();
  slot->files = files;
  slot->events = std::make_shared<Events>(std::move(events));
  slots_.push_back(std::move(slot));
  return slots_.size() - 1;
}

void DiskKeeper::Start() {
  thread_ = StartThread("hf-disk", [this] { Loop(); });
}

void DiskKeeper::Write(size_t slot, Generation generation) {
  std::lock_guard lock(mutex_);
  if (std::optional<Generation>& waiting = slots_[slot]->generation; waiting.has_value()) {
    waiting->update.changed.Extend(std::move(generation.update.changed));
    generation.update.changed = std::move(waiting->update.changed);
  }
  slots_[slot]->generation = std::move(generation);
  work_ = true;
  wake_.notify_one();
}

void DiskKeeper::NoteClaim(size_t slot, GenerationInfo info) {
  std::lock_guard lock(mutex_);
  slots_[slot]->claim = std::move(info);
  work_ = true;
  wake_.notify_one();
}

void DiskKeeper::SaveLiveValues(size_t slot, const protocol::StoreId& store,
                                std::vector<Entry> records) {
  const std::lock_guard lock(mutex_);
  for (Entry& record : records) {
    Entry& waiting = slots_[slot]->live_values[record.key];
    waiting = std::move(record);
  }
  slots_[slot]->store_of_live_values = store;
  work_ = true;
  wake_.notify_one();
}

void DiskKeeper::SaveTime(size_t slot, absl::Time at_boot) {
  const std::lock_guard lock(mutex_);
  slots_[slot]->time_at_boot = at_boot;
  work_ = true;
  wake_.notify_one();
}

void DiskKeeper::PollOverridesIfDue() {
  const std::lock_guard lock(mutex_);
  if (slots_.empty() || scheduler_->Now() < next_poll_) return;
  next_poll_ = scheduler_->Now() + kPollOverrideEvery;
  work_ = polls_overrides_ = true;
  wake_.notify_one();
}

void DiskKeeper::MarkGood(size_t slot, uint64_t revision) {
  std::lock_guard lock(mutex_);
  slots_[slot]->good = std::max(slots_[slot]->good.value_or(0), revision);
  work_ = true;
  wake_.notify_one();
}

void DiskKeeper::ForgetSuspects(size_t slot) {
  std::lock_guard lock(mutex_);
  slots_[slot]->forget_suspects = true;
  work_ = true;
  wake_.notify_one();
}

void DiskKeeper::RemoveAll(size_t slot) {
  std::lock_guard lock(mutex_);
  slots_[slot]->generation.reset();
  slots_[slot]->live_values.clear();
  slots_[slot]->remove_all = true;
  work_ = true;
  wake_.notify_one();
}

void DiskKeeper::Flush(Urgency urgency) {
  if (!thread_.joinable()) return;
  std::unique_lock lock(mutex_);
  const uint64_t mine = ++flushes_asked_;
  urgency_ = std::max(urgency_, urgency);
  work_ = true;
  wake_.notify_one();
  flushed_.wait(lock, [&] { return flushes_done_ >= mine; });
}

std::unique_lock<std::mutex> DiskKeeper::FlushAndHold() {
  Flush(Urgency::kFlush);
  std::unique_lock lock(mutex_);
  flushed_.wait(lock, [this] { return is_idle_; });
  return lock;
}

void DiskKeeper::Loop() {
  std::unique_lock lock(mutex_);
  for (;;) {
    work_ = is_idle_ = false;
    // The last round begins after the end was asked for: what came during the one before is in it.
    const bool last = stop_;
    const uint64_t flushes = flushes_asked_;
    const Urgency urgency = std::exchange(urgency_, Urgency::kNormal);
    for (const auto& slot : slots_) Serve(*slot, lock, last ? Urgency::kLastChance : urgency);
    if (std::exchange(flushes_done_, flushes) != flushes) flushed_.notify_all();
    if (last) return;
    if (stop_) continue;
    if (std::exchange(polls_overrides_, false)) {
      lock.unlock();
      for (const auto& slot : slots_) PollOverride(*slot);
      for (const auto& slot : slots_) slot->files->SyncLoaded();
      lock.lock();
      continue;  // what came meanwhile
    }
    absl::Duration due = scheduler_->Now() + absl::Hours(1);
    for (const auto& slot : slots_) {
      if (slot->generation.has_value()) due = std::min(due, slot->next_write);
      if (!slot->live_values.empty()) due = std::min(due, slot->next_live_write);
    }
    const absl::Duration wait = std::max(due - scheduler_->Now(), absl::Milliseconds(1));
    is_idle_ = true;
    flushed_.notify_all();
    wake_.wait_for(lock, absl::ToChronoNanoseconds(wait), [this] { return stop_ || work_; });
  }
}

void DiskKeeper::Serve(Slot& slot, std::unique_lock<std::mutex>& lock, Urgency urgency) {
  const bool all = urgency != Urgency::kNormal;
  while (std::exchange(slot.remove_all, false)) {
    lock.unlock();
    if (const absl::Status status = slot.files->RemoveAll(); !status.ok()) {
      scheduler_->Post([events = slot.events, status] { events->written(0, 0, status); });
    }
    lock.lock();
  }
  if (slot.generation.has_value() && (all || scheduler_->Now() >= slot.next_write))
    WriteRecords(slot, lock, urgency);
  if (!slot.live_values.empty() && (all || scheduler_->Now() >= slot.next_live_write))
    WriteLiveValues(slot, lock);
  const auto claim = std::exchange(slot.claim, std::nullopt);
  const auto good = std::exchange(slot.good, std::nullopt);
  const bool forget = std::exchange(slot.forget_suspects, false);
  const auto time = std::exchange(slot.time_at_boot, std::nullopt);
  if (!claim.has_value() && !good.has_value() && !forget && !time.has_value()) return;
  lock.unlock();
  if (time.has_value()) slot.files->SaveTime(*time);
  // A failure shows at the next Write, which is told.
  if (claim.has_value() && absl::IsDataLoss(slot.files->NoteClaim(*claim)))
    scheduler_->Post([events = slot.events] { events->needs_repair(); });
  if (good.has_value()) slot.files->MarkGood(*good).IgnoreError();
  if (forget) slot.files->ForgetSuspects().IgnoreError();
  lock.lock();
}

void DiskKeeper::WriteRecords(Slot& slot, std::unique_lock<std::mutex>& lock, Urgency urgency) {
  Generation generation = *std::exchange(slot.generation, std::nullopt);
  lock.unlock();
  // The files keep the changed keys until they are written.
  ChangedKeys changed =
      std::exchange(generation.update.changed, ChangedKeys(generation.update.digest));
  CacheUpdate update = generation.update;
  update.changed = std::move(changed);
  absl::Status status = slot.files->WriteRecords(std::move(update), urgency);
  slot.next_write = scheduler_->Now() + kWriteEvery;
  if (status.ok() && generation.ended_override.present) {
    if (absl::Status ended = slot.files->EndOverride(generation.ended_override); !ended.ok())
      scheduler_->Post([events = slot.events, ended] { events->problem(ended); });
    PollOverride(slot);
  }
  if (absl::IsAborted(status)) {
    lock.lock();
    if (!slot.generation.has_value() && !slot.remove_all) slot.generation = std::move(generation);
    return;
  }
  scheduler_->Post([events = slot.events, build = generation.build,
                    revision = generation.update.info.revision,
                    status = std::move(status)] { events->written(build, revision, status); });
  generation = {};  // its records go outside the lock
  lock.lock();
}

void DiskKeeper::WriteLiveValues(Slot& slot, std::unique_lock<std::mutex>& lock) {
  const auto records = std::exchange(slot.live_values, {});
  const protocol::StoreId store = slot.store_of_live_values;
  lock.unlock();
  absl::Status status;
  for (const auto& [key, record] : records) status.Update(slot.files->SaveLiveValue(store, record));
  slot.next_live_write = scheduler_->Now() + kWriteEvery;
  if (!status.ok()) scheduler_->Post([events = slot.events, status] { events->problem(status); });
  lock.lock();
}

void DiskKeeper::PollOverride(Slot& slot) {
  absl::StatusOr<std::optional<LastGood::Override>> polled = slot.files->PollOverride();
  if (polled.ok() && !polled->has_value()) return;
  scheduler_->Post([events = slot.events, polled = std::move(polled)]() mutable {
    if (!polled.ok()) return events->override_changed(polled.status());
    events->override_changed(**std::move(polled));
  });
}

}  // namespace holdfast::internal
