// A thread with one thing to get done in the cluster: it asks, waits for the answer, pauses, and
// asks again, until it is done or stopped.
//
// Threads: Stop from any but its own; the rest from its own. Without Start, it serves a thread
// that the caller owns: Stop then interrupts that thread's waits, and the caller joins it.
#pragma once

#include <condition_variable>
#include <functional>
#include <memory>
#include <mutex>
#include <thread>
#include <utility>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/time/time.h"
#include "server/request/request_pipeline.h"

namespace holdfast::server {

class Errand {
 public:
  Errand() = default;
  ~Errand() { Stop(); }
  Errand(const Errand&) = delete;
  Errand& operator=(const Errand&) = delete;

  void Start(std::function<void()> run) { thread_ = std::thread(std::move(run)); }
  // Returns when `run` has. Idempotent.
  void Stop();

  // False: stopped.
  bool Pause(absl::Duration duration);
  // `ask` sees to it that `answer` is called once, from any thread, also after Stop. ErrStopped if
  // that comes first.
  using Answer = std::function<void(absl::Status)>;
  absl::Status Await(absl::FunctionRef<void(Answer answer)> ask);
  absl::Status Propose(RequestPipeline& pipeline, command::v1::Command command);

 private:
  struct State {
    std::mutex mutex;
    std::condition_variable changed;
    bool stopping = false;
  };

  const std::shared_ptr<State> state_ = std::make_shared<State>();
  std::thread thread_;
};

}  // namespace holdfast::server
