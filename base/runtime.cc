#include "base/runtime.h"

#include <sys/prctl.h>

#include <system_error>
#include <thread>

#include "base/check.h"
#include "base/futex.h"
#include "base/log.h"
#include "base/rng.h"

namespace holdfast::base {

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
  std::unique_lock lock(mutex_);
  if (!idle_.empty()) return Dispatch(lock, {name, std::move(task)});
  // The thread that keeps time starts all workers. A worker would inherit the priority of this
  // thread, and an event loop would have to wait for its start.
  lock.unlock();
  RunAfter(absl::ZeroDuration(), name, std::move(task));
}

void Runtime::Dispatch(std::unique_lock<std::mutex>& lock, Job job) {
  jobs_.push_back(std::move(job));
  if (!idle_.empty()) {
    idle_.back()->Signal();
    idle_.pop_back();
    return;
  }
  ++workers_;
  lock.unlock();
  const bool started = Spawn("hf-worker", [this] { Work(); });
  lock.lock();
  if (!started) --workers_;
  CHECK(started || workers_ > 0);
  if (!started && !std::exchange(short_of_threads_, true)) {
    LOG_WARN(
        "cannot start another thread, so work waits for a free one: raise the limit on tasks "
        "(TasksMax, pids.max or ulimit -u)");
  }
}

void Runtime::Work() {
  SteadyCondVar woken;
  const char* name = nullptr;
  std::unique_lock lock(mutex_);
  while (true) {
    while (!jobs_.empty()) {
      Job job = std::move(jobs_.front());
      jobs_.pop_front();
      lock.unlock();
      if (std::exchange(name, job.name) != job.name) prctl(PR_SET_NAME, name);
      std::exchange(job.task, nullptr)();
      lock.lock();
    }
    if (draining_) break;
    idle_.push_back(&woken);
    const bool in_time = woken.WaitFor(&lock, kWorkerIdleMax);
    const bool chosen = std::erase(idle_, &woken) == 0;
    if (!in_time && !chosen && jobs_.empty() && workers_ > 1) break;
  }
  --workers_;
  thread_ended_.SignalAll();
}

Runtime::Alarm Runtime::RunAfter(absl::Duration delay, const char* name, Task task) {
  const absl::Duration at = Now() + delay;
  const std::lock_guard lock(mutex_);
  const Alarm alarm = {at, ++alarms_set_};
  alarms_.emplace(alarm, Job{name, std::move(task)});
  if (!std::exchange(keeps_time_, true)) CHECK(Spawn("hf-alarms", [this] { KeepTime(); }));
  if (at < wakes_at_) {
    wakes_at_ = at;
    earlier_alarm_.Signal();
  }
  return alarm;
}

bool Runtime::Cancel(const Alarm& alarm) {
  decltype(alarms_)::node_type cancelled;  // The task is destroyed without the lock.
  const std::lock_guard lock(mutex_);
  cancelled = alarms_.extract(alarm);
  return !cancelled.empty();
}

void Runtime::KeepTime() {
  std::unique_lock lock(mutex_);
  while (true) {
    wakes_at_ = alarms_.empty() ? absl::InfiniteDuration() : alarms_.begin()->first.first;
    if (const absl::Duration left = wakes_at_ - Now(); left > absl::ZeroDuration()) {
      if (draining_) break;
      earlier_alarm_.WaitFor(&lock, left);
    } else {
      Dispatch(lock, std::move(alarms_.extract(alarms_.begin()).mapped()));
    }
  }
  keeps_time_ = false;
  thread_ended_.SignalAll();
}

void Runtime::Drain() {
  std::unique_lock lock(mutex_);
  draining_ = true;
  earlier_alarm_.Signal();
  for (SteadyCondVar* worker : idle_) worker->Signal();
  thread_ended_.Wait(&lock, [this] { return workers_ == 0 && !keeps_time_; });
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
  const bool system_has_a_thread = runtime->Spawn(name, [this, body = std::move(body)]() mutable {
    std::exchange(body, nullptr)();
    const std::lock_guard lock(mutex_);
    running_ = false;
    ended_.SignalAll();
  });
  CHECK(system_has_a_thread);
}

void Thread::Join() {
  std::unique_lock lock(mutex_);
  ended_.Wait(&lock, [this] { return !running_; });
}

}  // namespace holdfast::base
