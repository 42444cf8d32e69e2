// Everything that a member or an agent takes from the operating system in order to run: clocks,
// randomness, threads and waits (docs/internals/decisions/031-one-runtime.md).
//
// An implementation supplies only the virtual functions. Workers and alarms are built on them here,
// and so are Thread, Timer, Pool and SteadyCondVar. A test can therefore replace the operating
// system, and run all of these in virtual time and in an order that a seed decides.
//
// Threads: all methods from any thread.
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

// As a Clock, it gives the samples by which the age of data is measured.
class Runtime : public Clock {
 public:
  using Task = absl::AnyInvocable<void() &&>;
  // Identifies a task that waits for its time.
  using Alarm = std::pair<absl::Duration, uint64_t>;

  // A worker ends when it has had no task for so long, unless it is the last one.
  static constexpr absl::Duration kWorkerIdleMax = absl::Seconds(5);
  // How long a timer that is due waits for a busy worker before another is started. Timers that are
  // due together then share one. It is also the pause after the system has refused a thread.
  static constexpr absl::Duration kWorkerPatience = absl::Milliseconds(20);
  // If the system refuses threads and no worker takes a task for so long, the workers may be
  // waiting for the tasks behind them. The process then exits, so that it can be restarted.
  static constexpr absl::Duration kStarvedMax = absl::Seconds(30);

  // The real one, which is never destroyed. Its threads do not survive a fork().
  static Runtime* System();

  // The monotonic clock, for deadlines and durations. Its origin means nothing.
  virtual absl::Duration Now() const = 0;
  // The wall clock, for dates only: it can be set, and differs between machines.
  virtual absl::Time WallTime() const = 0;
  // For ids and seeds. Keys and tokens come from OpenSSL instead.
  virtual uint64_t Random() = 0;
  uint64_t RandomNonZero();

  // Cannot be interrupted. What has to stop in time uses a Timer or a SteadyCondVar.
  void Sleep(absl::Duration duration);

  // Runs `task` on a worker, whose thread gets `name` (a literal of at most 15 characters). The
  // task may block: a worker is started if none is idle. The number of tasks is therefore the
  // caller's to limit, which Pool and Timer do. If the system refuses a thread, the task waits for
  // the next free worker.
  void Run(const char* name, Task task);
  // Runs `task` after `delay`, on the one thread that runs all alarms. It must not block.
  Alarm RunAfter(absl::Duration delay, Task task);
  // False if it is too late: the task has run, or is about to.
  bool Cancel(const Alarm& alarm);

 protected:
  // Runs `body` on a new thread, which nobody joins. False if the system has no thread left.
  virtual bool StartThread(Task body) = 0;
  // As FutexWait and FutexWake (base/futex.h), with a deadline by Now().
  virtual bool Block(std::atomic<int32_t>* word, int32_t expected, absl::Duration deadline) = 0;
  virtual void Unblock(std::atomic<int32_t>* word, int32_t sleepers) = 0;

  // Drops the alarms that are not due, and waits until all tasks have run and the workers have
  // ended. The destructor of an implementation calls it first.
  void Drain();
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
  // If no worker is idle, one is started after `patience`.
  void Enqueue(Job job, absl::Duration patience);
  void Work();
  void KeepTime();
  // REQUIRES, of both: mutex_ is held.
  void WakeAlarmThread(absl::Duration at);
  void StartWorker(std::unique_lock<std::mutex>& lock);

  // The runtime that started this thread, through which it waits. Null: it uses the kernel.
  static inline thread_local Runtime* current_ = nullptr;

  std::mutex mutex_;
  std::deque<Job> jobs_;
  // The last to become idle is woken first, so that the others can end.
  std::vector<SteadyCondVar*> idle_;
  int workers_ = 0;
  size_t workers_wanted_ = 0;  // At once, for as many jobs.
  absl::Duration start_worker_at_ = absl::InfiniteDuration();
  int refusals_ = 0;  // Of the system to start a worker, since a job last began.
  bool warned_of_refusal_ = false;
  std::map<Alarm, Task> alarms_;
  uint64_t alarms_set_ = 0;
  bool keeps_time_ = false;
  absl::Duration wakes_at_ = absl::InfiniteDuration();  // Of the alarm thread.
  SteadyCondVar earlier_alarm_;
  bool draining_ = false;
  SteadyCondVar thread_ended_;
};

// The operating system. Programs use Runtime::System(), and tests may override a clock.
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

// A thread of its own, for a stage that requests pass through or that changes its priority. Other
// work is a Timer or a job of a Pool, which hold no thread while they are idle.
class Thread {
 public:
  Thread() = default;
  ~Thread() { Join(); }
  Thread(const Thread&) = delete;
  Thread& operator=(const Thread&) = delete;

  // REQUIRES: it is not running. If the system has no thread left, it takes a worker's.
  void Start(Runtime* runtime, const char* name, Runtime::Task body);
  // Returns when the body has returned and is destroyed. Idempotent, and not from the body.
  void Join();

 private:
  std::mutex mutex_;
  SteadyCondVar ended_;
  bool running_ = false;
};

}  // namespace holdfast::base
