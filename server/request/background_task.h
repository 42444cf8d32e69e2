// Provides blocking waits that Stop can interrupt, for background work that sends a request to the
// cluster, waits for the response, pauses and tries again. The work runs either on the thread that
// Start creates, or in a timer or pool of the owner. In the second case, the owner stops this
// object first and then the timer or pool.
//
// Thread-safe, but the work itself must not call Stop.
#pragma once

#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <utility>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "base/runtime.h"
#include "server/request/request_pipeline.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {

class BackgroundTask {
 public:
  BackgroundTask() = default;
  ~BackgroundTask() { Stop(); }
  BackgroundTask(const BackgroundTask&) = delete;
  BackgroundTask& operator=(const BackgroundTask&) = delete;

  // Runs `run` on a new thread. It should return once Pause returns false or a wait returns
  // ErrStopped.
  void Start(base::Runtime* runtime, std::function<void()> run) {
    thread_.Start(runtime, "hf-errand", std::move(run));
  }
  // Interrupts all current and future waits, and blocks until the function passed to Start has
  // returned. Idempotent.
  void Stop();

  // Sleeps for `duration`. Returns false at once if the task is or has been stopped.
  bool Pause(absl::Duration duration);
  // Runs an asynchronous operation and waits for its Result. `start` receives a callback, which
  // must be called once with the Result. That may happen on any thread, and even after Stop.
  // Returns ErrStopped if Stop comes first. Once the task is stopped, `start` is no longer called.
  template <class Result = absl::Status, class StartOperation>
  Result Await(StartOperation start) {
    if (!Pause(absl::ZeroDuration())) return ErrStopped();
    const auto outcome = std::make_shared<std::optional<Result>>();
    start([state = state_, outcome](Result result) {
      const std::lock_guard lock(state->mutex);
      *outcome = std::move(result);
      state->changed.SignalAll();
    });
    std::unique_lock lock(state_->mutex);
    state_->changed.Wait(&lock, [&] { return state_->stopping || outcome->has_value(); });
    return std::move(*outcome).value_or(Result(ErrStopped()));
  }
  // Waits until this member has applied every write that was acknowledged before the call. Returns
  // the error of the linearizable read, or ErrStopped.
  absl::Status CatchUp(RequestPipeline& pipeline);
  // Proposes `command` to Raft, and waits for the status of its result. After ErrStopped, the
  // command may still be applied.
  absl::Status Propose(RequestPipeline& pipeline, command::v1::Command command);

 private:
  struct State {
    std::mutex mutex;
    base::SteadyCondVar changed;
    bool stopping = false;
  };

  const std::shared_ptr<State> state_ = std::make_shared<State>();
  base::Thread thread_;
};

}  // namespace holdfast::server
