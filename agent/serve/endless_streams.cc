#include "agent/serve/endless_streams.h"

#include <utility>

#include "wire/etcd/etcd_errors.h"

namespace holdfast::agent {

EndlessStreams::Entry EndlessStreams::Add(End end) {
  const std::lock_guard lock(mutex_);
  if (ending_) {
    EndAfter(kSpread, std::move(end));
    return nullptr;
  }
  ends_[++last_] = std::move(end);
  return {this, [this, number = last_](const void*) {
            const std::lock_guard lock(mutex_);
            ends_.erase(number);
          }};
}

void EndlessStreams::EndAll(bool at_once) {
  const std::lock_guard lock(mutex_);
  ending_ = true;
  int64_t place = 0;
  const absl::Duration spread = at_once ? absl::ZeroDuration() : kSpread;
  for (const auto& [number, end] : ends_) EndAfter(spread * ++place / (ends_.size() + 1), end);
}

void EndlessStreams::EndAfter(absl::Duration delay, End end) {
  timers_.After(delay, [end = std::move(end)] { end(server::ToGrpc(server::ErrStopped())); });
}

}  // namespace holdfast::agent
