#include "server/ui/shared_rounds.h"

#include <utility>

#include "wire/etcd/etcd_errors.h"
#include "wire/steady_time.h"

namespace holdfast::server {

SharedRounds::SharedRounds(absl::Duration spacing, std::function<Result()> round)
    : spacing_(spacing), round_(std::move(round)) {}

void SharedRounds::Join(Done done) {
  std::unique_lock lock(mutex_);
  if (stopping_ || waiting_.size() >= kWaitingMax) {
    const absl::Status refusal = stopping_ ? ErrStopped() : ErrTooManyRequests();
    lock.unlock();
    return done(refusal);
  }
  waiting_.push_back(std::move(done));
  if (!thread_.joinable()) thread_ = std::thread([this] { Run(); });
  changed_.notify_all();
}

void SharedRounds::Stop() {
  std::unique_lock lock(mutex_);
  stopping_ = true;
  changed_.notify_all();
  std::thread thread = std::move(thread_);
  lock.unlock();
  if (thread.joinable()) thread.join();
}

void SharedRounds::Run() {
  std::unique_lock lock(mutex_);
  while (true) {
    changed_.wait(lock, [this] { return stopping_ || !waiting_.empty(); });
    if (waiting_.empty()) return;
    const bool stopping = stopping_;
    const SteadyTime next = SteadyNow() + ToSteady(spacing_);
    lock.unlock();
    const Result result = stopping ? ErrStopped() : round_();
    lock.lock();
    const std::vector<Done> served = std::exchange(waiting_, {});
    lock.unlock();
    for (const Done& done : served) done(result);
    lock.lock();
    changed_.wait_until(lock, next, [this] { return stopping_; });
  }
}

}  // namespace holdfast::server
