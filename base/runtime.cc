#include "base/runtime.h"

#include <sys/prctl.h>
#include <unistd.h>

#include <algorithm>
#include <memory>
#include <system_error>
#include <thread>

#include "base/check.h"
#include "base/futex.h"
#include "base/log.h"
#include "base/log_queue.h"
#include "base/rng.h"

namespace holdfast::base {
namespace {

constexpr const char* kRaiseTaskLimit =
    "raise the limit on tasks (TasksMax, pids.max or ulimit -u)";

[[noreturn]] void ExitForLackOfThreads() {
  LOG_ERROR("stopping, because the system refuses the threads that are needed: {}",
            kRaiseTaskLimit);
  FlushLog();
  _exit(1);
}

}  // namespace

Runtime* Runtime::System() {
  static auto* const runtime = new SystemRuntime;
  return runtime;
}

uint64_t Runtime::RandomNonZero() {
  uint64_t id = 0;
  while (id == 0) id = Random();
  return id;
}

void Runtime::Sleep(absl::Duration duration) {
  std::atomic<int32_t> never = 0;
  const absl::Duration until = Now() + duration;
  while (Block(&never, 0, until)) {
  }
}

bool Runtime::Spawn(const char* name, Task body) {
  return StartThread([this, name, body = std::move(body)]() mutable {
    current_ = this;
    prctl(PR_SET_NAME, name);
    std::move(body)();
  });
}

void Runtime::Run(const char* name, Task task) {
  Enqueue({name, std::move(task)}, absl::ZeroDuration());
}

void Runtime::Enqueue(Job job, absl::Duration start_delay) {
  const std::lock_guard lock(mutex_);
  jobs_.push_back(std::move(job));
  if (!idle_.empty()) {
    idle_.back()->Signal();
    idle_.pop_back();
    return;
  }
  if (start_failures_ > 0) return;  // The next attempt is already scheduled.
  // The alarm thread starts all workers. If this thread did, the worker would inherit its priority,
  // and an event loop would have to wait for the thread's creation.
  if (start_delay == absl::ZeroDuration()) ++workers_wanted_;
  start_worker_at_ = std::min(start_worker_at_, Now() + start_delay);
  WakeAlarmThread(start_worker_at_);
}

void Runtime::StartWorker(std::unique_lock<std::mutex>& lock) {
  workers_wanted_ = std::clamp<size_t>(workers_wanted_, 1, jobs_.size()) - 1;
  start_worker_at_ = Now() + (workers_wanted_ > 0 ? absl::ZeroDuration() : kWorkerStartDelay);
  ++workers_;
  lock.unlock();
  const bool started = Spawn("hf-worker", [this] { RunWorker(); });
  lock.lock();
  if (started) return;
  --workers_;
  if (jobs_.empty()) return;
  start_worker_at_ = Now() + kWorkerStartDelay;
  // Count attempts instead of time, because time also passes while the process is paused.
  if (++start_failures_ > kStarvedMax / kWorkerStartDelay) ExitForLackOfThreads();
  if (!std::exchange(warned_of_start_failure_, true)) {
    LOG_WARN("cannot start another thread, so work waits for a free one: {}", kRaiseTaskLimit);
  }
}

void Runtime::RunWorker() {
  SteadyCondVar woken;
  const char* name = nullptr;
  std::unique_lock lock(mutex_);
  for (bool stays = true; stays;) {
    if (jobs_.empty()) {
      if (draining_) break;
      idle_.push_back(&woken);
      const bool in_time = woken.WaitFor(&lock, kWorkerIdleMax);
      const bool chosen = std::erase(idle_, &woken) == 0;
      stays = in_time || chosen || workers_ == 1;
      continue;
    }
    Job job = std::move(jobs_.front());
    jobs_.pop_front();
    start_failures_ = 0;
    if (jobs_.empty()) {
      workers_wanted_ = 0;
      start_worker_at_ = absl::InfiniteDuration();
    }
    lock.unlock();
    if (std::exchange(name, job.name) != job.name) prctl(PR_SET_NAME, name);
    std::exchange(job.task, nullptr)();
    lock.lock();
    stays = !job.ends_worker;
  }
  --workers_;
  thread_ended_.SignalAll();
}

Runtime::Alarm Runtime::RunAfter(absl::Duration delay, Task task) {
  const absl::Duration at = Now() + delay;
  const std::lock_guard lock(mutex_);
  const Alarm alarm = {at, ++alarms_set_};
  alarms_.emplace(alarm, std::move(task));
  WakeAlarmThread(at);
  return alarm;
}

bool Runtime::Cancel(const Alarm& alarm) {
  decltype(alarms_)::node_type cancelled;  // The task is destroyed without the lock.
  const std::lock_guard lock(mutex_);
  cancelled = alarms_.extract(alarm);
  return !cancelled.empty();
}

void Runtime::WakeAlarmThread(absl::Duration at) {
  if (!std::exchange(alarm_thread_running_, true) &&
      !Spawn("hf-alarms", [this] { RunAlarmThread(); })) {
    ExitForLackOfThreads();
  }
  if (at >= wakes_at_) return;
  wakes_at_ = at;
  earlier_alarm_.Signal();
}

void Runtime::RunAlarmThread() {
  std::unique_lock lock(mutex_);
  while (true) {
    const absl::Duration now = Now();
    const absl::Duration next =
        alarms_.empty() ? absl::InfiniteDuration() : alarms_.begin()->first.first;
    wakes_at_ = std::min(next, start_worker_at_);
    if (start_worker_at_ <= now) {
      StartWorker(lock);
    } else if (next <= now) {
      Task task = std::move(alarms_.extract(alarms_.begin()).mapped());
      lock.unlock();
      std::exchange(task, nullptr)();
      lock.lock();
    } else if (draining_ && start_worker_at_ == absl::InfiniteDuration()) {
      break;
    } else {
      earlier_alarm_.WaitFor(&lock, wakes_at_ - now);
    }
  }
  alarm_thread_running_ = false;
  thread_ended_.SignalAll();
}

void Runtime::Drain() {
  std::unique_lock lock(mutex_);
  draining_ = true;
  earlier_alarm_.Signal();
  for (SteadyCondVar* worker : idle_) worker->Signal();
  thread_ended_.Wait(&lock, [this] { return workers_ == 0 && !alarm_thread_running_; });
}

uint64_t SystemRuntime::Random() { return RandomSeed(); }

bool SystemRuntime::StartThread(Task body) {
  try {
    std::thread([body = std::move(body)]() mutable { std::move(body)(); }).detach();
  } catch (const std::system_error&) {
    return false;
  }
  return true;
}

bool SystemRuntime::Block(std::atomic<int32_t>* word, int32_t expected, absl::Duration deadline) {
  return FutexWait(word, expected, deadline);
}

void SystemRuntime::Unblock(std::atomic<int32_t>* word, int32_t sleepers) {
  FutexWake(word, sleepers);
}

void Thread::Start(Runtime* runtime, const char* name, Runtime::Task body) {
  {
    const std::lock_guard lock(mutex_);
    CHECK(!std::exchange(running_, true));
  }
  const auto run = [this, body = std::make_shared<Runtime::Task>(std::move(body))] {
    std::exchange(*body, nullptr)();
    const std::lock_guard lock(mutex_);
    running_ = false;
    ended_.SignalAll();
  };
  if (runtime->Spawn(name, run)) return;
  // The worker exits afterwards, because the body may have changed its priority.
  runtime->Enqueue({name, run, /*ends_worker=*/true}, absl::ZeroDuration());
}

void Thread::Join() {
  std::unique_lock lock(mutex_);
  ended_.Wait(&lock, [this] { return !running_; });
}

}  // namespace holdfast::base
