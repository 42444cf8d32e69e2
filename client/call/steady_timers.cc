#include "client/call/steady_timers.h"

#include "base/check.h"
#include "client/process/process.h"
#include "client/process/threads.h"

namespace holdfast::internal {

std::shared_ptr<SteadyTimers> SteadyTimers::Shared() {
  struct SharedInstance {
    absl::Mutex mutex;
    std::weak_ptr<SteadyTimers> timers ABSL_GUARDED_BY(mutex);
    pid_t process ABSL_GUARDED_BY(mutex) = 0;  // A forked child does not inherit the thread.
  };
  static auto* const instance = new SharedInstance;
  absl::MutexLock lock(&instance->mutex);
  std::shared_ptr<SteadyTimers> timers = instance->timers.lock();
  if (timers == nullptr || instance->process != ProcessId()) {
    timers = std::make_shared<SteadyTimers>();
    instance->timers = timers;
    instance->process = ProcessId();
  }
  return timers;
}

SteadyTimers::SteadyTimers() : thread_(StartThread("hf-timers", [this] { Loop(); })) {}

SteadyTimers::~SteadyTimers() {
  {
    absl::MutexLock lock(&mutex_);
    CHECK(timers_.empty());
    stop_ = true;
    changed_.Signal();
  }
  thread_.join();
}

SteadyTimers::Id SteadyTimers::After(absl::Duration delay, Callback callback) {
  absl::MutexLock lock(&mutex_);
  const Id id(base::SteadyNow() + delay, ++last_id_);
  timers_.emplace(id, std::move(callback));
  if (timers_.begin()->first == id) changed_.Signal();
  return id;
}

bool SteadyTimers::Cancel(Id id) {
  Callback
      callback;  // Destroyed after the lock is released, because its captures may call this class.
  absl::MutexLock lock(&mutex_);
  const auto it = timers_.find(id);
  if (it == timers_.end()) return false;
  callback = std::move(it->second);
  timers_.erase(it);
  return true;
}

void SteadyTimers::Loop() {
  absl::MutexLock lock(&mutex_);
  while (!stop_) {
    const absl::Duration next =
        timers_.empty() ? absl::InfiniteDuration() : timers_.begin()->first.first;
    const absl::Duration now = base::SteadyNow();
    if (next > now) {
      changed_.WaitFor(&mutex_, next - now);
      continue;
    }
    Callback callback = std::move(timers_.begin()->second);
    timers_.erase(timers_.begin());
    std::move(callback)();
  }
}

}  // namespace holdfast::internal
