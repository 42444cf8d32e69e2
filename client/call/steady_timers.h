// Runs the timers of all clients in this process on one thread, using the steady clock.
//
// If the wall clock is set back by an hour, gRPC's own timers do not fire for an hour
// (base/steady.h), and a library should not change that for the whole process. Everything in the
// client that must happen on time therefore uses these timers, including the deadlines of calls.
//
// All methods are thread-safe.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <thread>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/functional/any_invocable.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "base/steady.h"

namespace holdfast::internal {

class SteadyTimers {
 public:
  using Callback = absl::AnyInvocable<void() &&>;
  using Id = std::pair<absl::Duration, uint64_t>;  // The due time and a sequence number.

  // Returns the process-wide instance. Its thread runs for as long as any reference exists.
  static std::shared_ptr<SteadyTimers> Shared();

  SteadyTimers();
  ~SteadyTimers();  // REQUIRES: no timer is pending, and the caller is not the timer thread.
  SteadyTimers(const SteadyTimers&) = delete;
  SteadyTimers& operator=(const SteadyTimers&) = delete;

  // Runs `callback` once after `delay`, on the timer thread and under its lock. The callback must
  // be short, and must not call this class. Whatever it refers to must stay valid until it has run
  // or Cancel() has returned.
  Id After(absl::Duration delay, Callback callback);
  // Returns true if the callback has not run and will not run. Returns false if it has finished
  // running.
  bool Cancel(Id id);

 private:
  void Loop();

  absl::Mutex mutex_;
  base::SteadyCondVar changed_;
  bool stop_ ABSL_GUARDED_BY(mutex_) = false;
  uint64_t last_id_ ABSL_GUARDED_BY(mutex_) = 0;
  std::map<Id, Callback> timers_ ABSL_GUARDED_BY(mutex_);
  std::thread thread_;  // Declared last, because the thread uses the members above.
};

}  // namespace holdfast::internal
