#include "server/request/write_queue.h"

#include "base/burst.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/request/admission.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {

std::optional<WriteQueue::Ticket> WriteQueue::TryEnter(size_t bytes) {
  const WriteWindow::Progress progress = ReadProgress();
  const std::lock_guard lock(mutex_);
  if ((waiting_.empty() && ClosedFor(progress.now) == absl::ZeroDuration()) ||
      (bytes <= WriteWindow::kSmallWriteBytes && !waiting_.has_small() &&
       ClosedForSmall(progress.now) == absl::ZeroDuration()))
    return Begin(bytes, progress);
  return std::nullopt;
}

WriteQueue::Ticket WriteQueue::Begin(size_t bytes, const WriteWindow::Progress& progress) {
  const absl::Duration cost =
      absl::Seconds(static_cast<double>(bytes) / member_.admission->write_rate());
  PaceFor(bytes).Charge(cost, progress.now);
  return {this, window_.Begin(bytes, progress), cost};
}

absl::Duration WriteQueue::ClosedFor(absl::Duration now) const {
  return std::max({window_.ClosedFor(now), small_pace_.ClosedFor(now), large_pace_.ClosedFor(now)});
}

absl::Duration WriteQueue::ClosedForSmall(absl::Duration now) const {
  return window_.HasRoomForSmall() ? small_pace_.ClosedFor(now) : absl::InfiniteDuration();
}

WriteWindow::Progress WriteQueue::ReadProgress() const {
  return {.now = member_.runtime->Now(), .bytes_of_others = member_.machine->bytes_of_others()};
}

void WriteQueue::Wait(uint64_t user, const std::string& connection, size_t bytes,
                      StartWrite start) {
  std::unique_lock lock(mutex_);
  if (is_stopped_) {
    lock.unlock();
    return std::move(start)(Ticket(nullptr, {}));
  }
  waiting_.Push(user, connection, {bytes, std::move(start)});
  ++delayed_;
  // Behind other writes, it is started by what starts those.
  const bool is_first = waiting_.size() == 1 || HasRoomForWaitingSmall();
  lock.unlock();
  if (is_first) starter_.Wake();
}

void WriteQueue::End(const WriteWindow::Flight& flight, bool succeeded, absl::Duration refund) {
  const WriteWindow::Progress progress = ReadProgress();
  std::unique_lock lock(mutex_);
  PaceFor(flight.bytes).Refund(refund);
  window_.End(flight, succeeded, progress, [&] { return CurrentRoute(progress.now); });
  if (waiting_.empty()) return;
  if (!succeeded && progress.now - flight.began.now >= kStalledAfter) is_stalled_ = true;
  const bool can_start = is_stalled_ || HasRoomForWaitingSmall() ||
                         window_.ClosedFor(progress.now) != absl::InfiniteDuration();
  lock.unlock();
  if (can_start) starter_.Wake();
}

WriteWindow::Route WriteQueue::CurrentRoute(absl::Duration now) {
  if (now - route_read_at_ < kRouteRefresh) return route_;
  route_read_at_ = now;
  const raft::NodeStatus status = member_.node->status();
  route_.is_forwarded = status.role != raft::Role::kLeader;
  // The last measurement stays in use while there is none, as during an election.
  if (status.placement.write_time != absl::InfiniteDuration())
    route_.idle_latency = status.placement.write_time;
  return route_;
}

absl::Duration WriteQueue::StartWaitingWrites() {
  const base::Burst burst;
  std::unique_lock lock(mutex_);
  FairQueue<StartWrite> rejected;
  if (std::exchange(is_stalled_, false)) std::swap(rejected, waiting_);
  absl::Duration pause = base::Timer::kUntilWoken;
  while (!waiting_.empty()) {
    const WriteWindow::Progress progress = ReadProgress();
    const absl::Duration for_any = is_stopped_ ? absl::ZeroDuration() : ClosedFor(progress.now);
    const absl::Duration shortest =
        waiting_.has_small() ? std::min(for_any, ClosedForSmall(progress.now)) : for_any;
    if (shortest > absl::ZeroDuration()) {
      pause = shortest;
      break;
    }
    auto [bytes, start] = for_any == absl::ZeroDuration() ? waiting_.Pop() : waiting_.PopSmall();
    Ticket ticket = Begin(bytes, progress);
    lock.unlock();
    std::exchange(start, nullptr)(std::move(ticket));
    lock.lock();
  }
  lock.unlock();
  while (!rejected.empty()) rejected.Pop().item(ErrTooManyRequests());
  return pause;
}

void WriteQueue::Stop() {
  starter_.Stop();
  {
    const std::lock_guard lock(mutex_);
    is_stopped_ = true;
  }
  StartWaitingWrites();
}

WriteQueue::Stats WriteQueue::stats() {
  const std::lock_guard lock(mutex_);
  return {.window_bytes = window_.limit(), .waiting = waiting_.size(), .delayed = delayed_};
}

}  // namespace holdfast::server
