// The interface to everything that a member or an agent (the local proxy) needs from the operating
// system in order to run: clocks, randomness, threads and waits
// (docs/internals/decisions/031-one-runtime.md).
//
// An implementation supplies only the virtual functions. This class builds worker threads and
// alarms (tasks that run after a delay) on them. Thread, Timer, Pool and SteadyCondVar are built on
// them too. A test can therefore replace the operating system, and run all of these in virtual time
// and in an order that a seed decides.
//
// All methods are thread-safe.
#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <map>
#include <mutex>
#include <utility>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/time/time.h"
#include "base/clock.h"
#include "base/steady.h"

namespace holdfast::base {

// A Runtime is also the Clock (base/clock.h) that measures the age of data. Its Sample() reads the
// boot, monotonic and raw monotonic clocks together.
class Runtime : public Clock {
 public:
  using Task = absl::AnyInvocable<void() &&>;
  // Identifies a task that RunAfter has scheduled.
  using Alarm = std::pair<absl::Duration, uint64_t>;

  // A worker exits after it has been idle for this long, unless it is the last one.
  static constexpr absl::Duration kWorkerIdleMax = absl::Seconds(5);
  // How long a timer that is due waits for a busy worker before another worker is started, so that
  // timers that are due together share one. It is also the delay before a retry when a thread
  // cannot be created.
  static constexpr absl::Duration kWorkerStartDelay = absl::Milliseconds(20);
  // If no thread can be created and no worker starts a task for this long, the running tasks may be
  // waiting for queued ones. The process then exits, so that it can be restarted.
  static constexpr absl::Duration kStarvedMax = absl::Seconds(30);

  // Returns the real runtime, which is never destroyed. Its threads do not survive a fork().
  static Runtime* System();

  // Reads the monotonic clock, for deadlines and durations. Its origin is arbitrary.
  virtual absl::Duration Now() const = 0;
  // Reads the wall clock. Use it only for dates, because it can be set and differs between
  // machines.
  virtual absl::Time WallTime() const = 0;
  // Returns a random number for ids and seeds. Keys and tokens must come from OpenSSL instead.
  virtual uint64_t Random() = 0;
  uint64_t RandomNonZero();

  // Cannot be interrupted. Code that must stop promptly uses a Timer or a SteadyCondVar instead.
  void Sleep(absl::Duration duration);

  // Runs `task` on a worker, whose thread gets `name` (a literal of at most 15 characters). The
  // task may block, because a new worker is started if none is idle. The caller must therefore
  // limit the number of tasks, as Pool and Timer do. If no thread can be created, the task waits
  // for the next free worker.
  void Run(const char* name, Task task);
  // Runs `task` after `delay`, on the one thread that runs all alarms. It must not block.
  Alarm RunAfter(absl::Duration delay, Task task);
  // Cancels a task from RunAfter. Returns false if the task has already run or is about to.
  bool Cancel(const Alarm& alarm);

 protected:
  // Runs `body` on a new detached thread. Returns false if the thread cannot be created.
  virtual bool StartThread(Task body) = 0;
  // Block sleeps while `*word` equals `expected`, and returns false once Now() reaches `deadline`.
  // Unblock wakes up to `sleepers` threads. Both behave like the functions in base/futex.h.
  virtual bool Block(std::atomic<int32_t>* word, int32_t expected, absl::Duration deadline) = 0;
  virtual void Unblock(std::atomic<int32_t>* word, int32_t sleepers) = 0;

  // Drops the alarms that are not due, and waits until all tasks have run and the workers have
  // exited. The destructor of an implementation must call it first.
  void Drain();
  // Makes the waits of the calling thread go through `runtime`, as if it had started that thread.
  // With null, they use the kernel directly again.
  static void SetForThisThread(Runtime* runtime) { current_ = runtime; }

 private:
  friend class SteadyCondVar;
  friend class Thread;
  friend class Timer;

  struct Job {
    const char* name = nullptr;
    Task task;
    bool ends_worker = false;
  };

  bool Spawn(const char* name, Task body);
  // Queues `job`. If no worker is idle, a new one is started after `start_delay`.
  void Enqueue(Job job, absl::Duration start_delay);
  void RunWorker();
  void RunAlarmThread();
  // Both require that mutex_ is held.
  void WakeAlarmThread(absl::Duration at);
  void StartWorker(std::unique_lock<std::mutex>& lock);

  // The runtime that started this thread, which its waits go through. If it is null, they use the
  // kernel directly.
  static inline thread_local Runtime* current_ = nullptr;

  std::mutex mutex_;
  std::deque<Job> jobs_;
  // The most recently idle worker is woken first, so that the others can time out and exit.
  std::vector<SteadyCondVar*> idle_;
  int workers_ = 0;
  size_t workers_wanted_ = 0;  // The number of workers to start without delay, one for each job.
  absl::Duration start_worker_at_ = absl::InfiniteDuration();
  int start_failures_ = 0;  // Failed attempts to start a worker since a job last began.
  bool warned_of_start_failure_ = false;
  std::map<Alarm, Task> alarms_;
  uint64_t alarms_set_ = 0;
  bool alarm_thread_running_ = false;
  absl::Duration wakes_at_ = absl::InfiniteDuration();  // When the alarm thread wakes next.
  SteadyCondVar earlier_alarm_;
  bool draining_ = false;
  SteadyCondVar thread_ended_;
};

// The Runtime of the real operating system. Programs use Runtime::System(), and tests may derive
// from this class to override a clock.
class SystemRuntime : public Runtime {
 public:
  ~SystemRuntime() override { Drain(); }

  ClockSample Sample() const override { return RealClock::Get()->Sample(); }
  absl::Duration Now() const override { return SteadyNow(); }
  absl::Time WallTime() const override { return absl::Now(); }
  uint64_t Random() override;

 protected:
  bool StartThread(Task body) override;
  bool Block(std::atomic<int32_t>* word, int32_t expected, absl::Duration deadline) override;
  void Unblock(std::atomic<int32_t>* word, int32_t sleepers) override;
};

// A dedicated thread, for a pipeline stage that requests pass through or for work that changes its
// priority. For other work, use a Timer or a Pool, which hold no thread while they are idle.
class Thread {
 public:
  Thread() = default;
  ~Thread() { Join(); }
  Thread(const Thread&) = delete;
  Thread& operator=(const Thread&) = delete;

  // Runs `body` on a new thread, or takes over a worker if no thread can be created. `name` is the
  // thread's name, as for Runtime::Run.
  // REQUIRES: this Thread is not running.
  void Start(Runtime* runtime, const char* name, Runtime::Task body);
  // Returns once the body has returned and been destroyed. It is idempotent. The body must not call
  // it.
  void Join();

 private:
  std::mutex mutex_;
  SteadyCondVar ended_;
  bool running_ = false;
};

}  // namespace holdfast::base
