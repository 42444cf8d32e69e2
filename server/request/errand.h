// Waits that Stop can interrupt, for work that asks the cluster, waits for the answer, pauses and
// asks again. The work runs on a thread that Start begins, or in a timer or a pool of the owner,
// who stops that after this.
//
// Threads: all methods from any thread, but Stop not from the work.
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

class Errand {
 public:
  Errand() = default;
  ~Errand() { Stop(); }
  Errand(const Errand&) = delete;
  Errand& operator=(const Errand&) = delete;

  void Start(base::Runtime* runtime, std::function<void()> run) {
    thread_.Start(runtime, "hf-errand", std::move(run));
  }
  // Ends all waits, also later ones, and returns when `run` has. Idempotent.
  void Stop();

  // False: stopped.
  bool Pause(absl::Duration duration);
  // Calls `ask` with a function, which it has to call once with the Result, from any thread and
  // also after Stop. Returns ErrStopped if Stop comes first, and then asks nothing any more.
  template <class Result = absl::Status, class Ask>
  Result Await(Ask ask) {
    if (!Pause(absl::ZeroDuration())) return ErrStopped();
    const auto answer = std::make_shared<std::optional<Result>>();
    ask([state = state_, answer](Result result) {
      const std::lock_guard lock(state->mutex);
      *answer = std::move(result);
      state->changed.SignalAll();
    });
    std::unique_lock lock(state_->mutex);
    state_->changed.Wait(&lock, [&] { return state_->stopping || answer->has_value(); });
    return std::move(*answer).value_or(Result(ErrStopped()));
  }
  // Returns once this member has everything that was acknowledged before.
  absl::Status CatchUp(RequestPipeline& pipeline);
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
