#include "client/call/event_loop.h"

#include <algorithm>
#include <mutex>
#include <utility>

#include <grpc/support/time.h>
#include <grpcpp/alarm.h>

#include "base/check.h"
#include "client/process/threads.h"

namespace holdfast::internal {
namespace {

class AlarmTimer : public EventLoop::Timer, public Event {
 public:
  AlarmTimer(std::shared_ptr<SteadyTimers> timers, grpc::CompletionQueue* queue,
             absl::AnyInvocable<void() &&> function)
      : timers_(std::move(timers)), queue_(queue), function_(std::move(function)) {}

  void Arm(std::shared_ptr<AlarmTimer> self, absl::Duration delay) {
    self_ = std::move(self);
    if (delay <= absl::ZeroDuration()) return RunSoon();
    id_ = timers_->After(delay, [this] { RunSoon(); });
  }
  void Cancel() override {
    if (timers_->Cancel(id_)) RunSoon();
  }
  void Run(bool) override {
    // Newer releases of gRPC still write to an alarm in Set after it has fired.
    { const std::lock_guard set_has_returned(setting_); }
    const std::shared_ptr<AlarmTimer> self = std::move(self_);
    std::move(function_)();
  }

 private:
  // An alarm whose time is over is how another thread gets something into a queue; no timer of
  // gRPC's takes part.
  void RunSoon() {
    const std::lock_guard lock(setting_);
    alarm_.Set(queue_, gpr_time_0(GPR_CLOCK_MONOTONIC), static_cast<Event*>(this));
  }

  const std::shared_ptr<SteadyTimers> timers_;
  grpc::CompletionQueue* const queue_;
  absl::AnyInvocable<void() &&> function_;
  std::shared_ptr<AlarmTimer> self_;  // until it has run
  SteadyTimers::Id id_;
  std::mutex setting_;
  grpc::Alarm alarm_;
};

}  // namespace

EventLoop::EventLoop() : thread_(StartThread("hf-calls", [this] { Loop(); })) {}

void EventLoop::Loop() {
  void* tag = nullptr;
  bool ok = false;
  std::vector<Deferred*> due;
  while (queue_.Next(&tag, &ok)) {
    static_cast<Event*>(tag)->Run(ok);
    while (!deferred_.empty()) {
      due.swap(deferred_);
      for (Deferred* deferred : due) deferred->RunDeferred();
      due.clear();
    }
  }
}

void EventLoop::Defer(Deferred* deferred) {
  if (std::find(deferred_.begin(), deferred_.end(), deferred) == deferred_.end()) {
    deferred_.push_back(deferred);
  }
}

EventLoop::~EventLoop() { CHECK(!thread_.joinable()); }

std::shared_ptr<EventLoop::Timer> EventLoop::After(absl::Duration delay,
                                                   absl::AnyInvocable<void() &&> function) {
  auto timer = std::make_shared<AlarmTimer>(timers_, &queue_, std::move(function));
  timer->Arm(timer, delay);
  return timer;
}

void EventLoop::Stop() {
  CHECK(!OnLoopThread());
  queue_.Shutdown();
  thread_.join();
}

}  // namespace holdfast::internal
