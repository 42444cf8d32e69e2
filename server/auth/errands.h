// Lets a thread of the member's own wait for the cluster, and be stopped at once.
#pragma once

#include <condition_variable>
#include <memory>
#include <mutex>
#include <optional>
#include <utility>

#include "server/auth/auth_host.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {

// Threads: one that waits; Stop from any.
class Errands {
 public:
  // `host` outlives the pipeline's last answer.
  explicit Errands(const AuthHost* host) : host_(*host) {}

  absl::Status CatchUp() {
    return Await([&](auto done) { host_.pipeline->LinearizableRead(std::move(done)); });
  }
  absl::Status RaiseLevel(Consent consent) {
    return Await([&](auto done) { host_.RaiseLevel(consent, std::move(done)); });
  }
  absl::Status Propose(const auth::v1::Change& change) {
    return Await([&](auto done) { host_.ProposeOwn(change, std::move(done)); });
  }
  // False: stopped.
  bool Pause(absl::Duration time) {
    std::unique_lock lock(state_->mutex);
    return !state_->changed.wait_for(lock, absl::ToChronoMilliseconds(time),
                                     [this] { return state_->stopped; });
  }
  void Stop() {
    const std::lock_guard lock(state_->mutex);
    state_->stopped = true;
    state_->changed.notify_all();
  }

 private:
  struct State {
    std::mutex mutex;
    std::condition_variable changed;
    std::optional<absl::Status> answer;
    bool stopped = false;
  };

  template <class Start>
  absl::Status Await(Start start) {
    if (!Pause(absl::ZeroDuration())) return ErrStopped();
    start([state = state_](absl::Status answer) {
      const std::lock_guard lock(state->mutex);
      state->answer = std::move(answer);
      state->changed.notify_all();
    });
    std::unique_lock lock(state_->mutex);
    state_->changed.wait(lock, [this] { return state_->stopped || state_->answer.has_value(); });
    return std::exchange(state_->answer, std::nullopt).value_or(ErrStopped());
  }

  const AuthHost& host_;
  const std::shared_ptr<State> state_ = std::make_shared<State>();  // an answer may outlive this
};

}  // namespace holdfast::server
