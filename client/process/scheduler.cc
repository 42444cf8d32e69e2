#include "client/process/scheduler.h"

#include <chrono>
#include <utility>

#include "absl/synchronization/notification.h"
#include "client/process/threads.h"

namespace holdfast::internal {

ThreadScheduler::ThreadScheduler(const char* name)
    : thread_(StartThread(name, [this] { Loop(); })) {}

void ThreadScheduler::FinishAndStop() {
  absl::Notification finished;
  if (Post([&finished] { finished.Notify(); })) finished.WaitForNotification();
  Stop();
}

void ThreadScheduler::Stop() {
  {
    std::lock_guard lock(mutex_);
    stop_ = true;
    wake_.notify_one();
  }
  thread_.join();
  // Outside the lock: what a task holds may post in its destructor.
  std::deque<Task> tasks;
  std::priority_queue<Timer> timers;
  {
    std::lock_guard lock(mutex_);
    tasks.swap(tasks_);
    timers.swap(timers_);
  }
}

absl::Duration ThreadScheduler::Now() const {
  return absl::FromChrono(std::chrono::steady_clock::now().time_since_epoch());
}

bool ThreadScheduler::Post(Task task) {
  std::lock_guard lock(mutex_);
  if (stop_) return false;
  tasks_.push_back(std::move(task));
  if (tasks_.size() == 1) wake_.notify_one();
  return true;
}

void ThreadScheduler::At(absl::Duration when, Task task) {
  std::lock_guard lock(mutex_);
  if (stop_) return;
  const bool earliest = timers_.empty() || when < timers_.top().when;
  timers_.push({when, ++last_order_, std::move(task)});
  if (earliest) wake_.notify_one();
}

void ThreadScheduler::AtWithTicket(absl::Duration when, const Ticket& ticket, Task task) {
  const std::lock_guard lock(mutex_);
  if (!stop_) timers_.push({when, ++last_order_, std::move(task), ticket});
}

void ThreadScheduler::Loop() {
  std::unique_lock lock(mutex_);
  std::deque<Task> ready;
  while (!stop_) {
    const absl::Duration now = Now();
    const auto is_over = [now](const Timer& timer) {
      return timer.when <= now || (timer.ticket.has_value() && timer.ticket->expired());
    };
    while (!timers_.empty() && is_over(timers_.top())) {
      tasks_.push_back(std::move(timers_.top().task));
      timers_.pop();
    }
    if (tasks_.empty()) {
      if (timers_.empty()) {
        wake_.wait(lock);
      } else {
        wake_.wait_for(lock, absl::ToChronoNanoseconds(timers_.top().when - now));
      }
      continue;
    }
    ready.swap(tasks_);
    lock.unlock();
    // What one task posts runs behind all that were there: it sees everything that came with it.
    for (Task& task : ready) std::move(task)();
    ready.clear();
    lock.lock();
  }
}

}  // namespace holdfast::internal
