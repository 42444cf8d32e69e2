#include "server/request/write_queue.h"

#include "base/burst.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {

std::optional<WriteQueue::Ticket> WriteQueue::TryEnter(size_t bytes) {
  const WriteWindow::Progress progress = ReadProgress();
  const std::lock_guard lock(mutex_);
  if ((waiting_.empty() && window_.IsOpen(progress.now)) ||
      (bytes <= WriteWindow::kSmallWriteBytes && !waiting_.has_small() &&
       window_.HasRoomForSmall()))
    return Ticket(this, window_.Begin(bytes, progress));
  return std::nullopt;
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
  const bool is_first = waiting_.size() == 1 || CanStartSmall();
  lock.unlock();
  if (is_first) starter_.Wake();
}

void WriteQueue::End(const WriteWindow::Flight& flight, bool succeeded) {
  const WriteWindow::Progress progress = ReadProgress();
  std::unique_lock lock(mutex_);
  window_.End(flight, succeeded, progress, [&] { return CurrentRoute(progress.now); });
  if (waiting_.empty()) return;
  if (!succeeded && progress.now - flight.began.now >= kStalledAfter) is_stalled_ = true;
  const bool can_start =
      is_stalled_ || CanStartSmall() || window_.ClosedFor(progress.now) != absl::InfiniteDuration();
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
  while (!waiting_.empty()) {
    const bool is_open = is_stopped_ || window_.IsOpen(member_.runtime->Now());
    if (!is_open && !CanStartSmall()) break;
    auto [bytes, start] = is_open ? waiting_.Pop() : waiting_.PopSmall();
    Ticket ticket(this, window_.Begin(bytes, ReadProgress()));
    lock.unlock();
    std::exchange(start, nullptr)(std::move(ticket));
    lock.lock();
  }
  const absl::Duration pause =
      waiting_.empty() ? base::Timer::kUntilWoken : window_.ClosedFor(member_.runtime->Now());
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
