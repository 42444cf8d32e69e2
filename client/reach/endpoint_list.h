// The endpoints of one client, by index. The configured ones come first and never change. Behind
// them are those that the client has learned from the members. The index of a learned endpoint
// that has been forgotten is vacant until another one takes it.
//
// All methods are thread-safe.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <mutex>
#include <utility>
#include <vector>

#include "client/config/endpoint.h"

namespace holdfast::internal {

class EndpointList {
 public:
  explicit EndpointList(std::vector<Endpoint> configured)
      : configured_(std::move(configured)), all_(configured_), count_(configured_.size()) {}

  const std::vector<Endpoint>& configured() const { return configured_; }
  // Returns the number of endpoints, without the vacant indexes.
  size_t count() const { return count_.load(std::memory_order_relaxed); }
  // Returns a number that changes with the list. It is 0 until an endpoint has been learned.
  uint64_t version() const { return version_.load(std::memory_order_acquire); }

  // The result includes the vacant indexes.
  std::vector<Endpoint> All() const {
    const std::lock_guard lock(mutex_);
    return all_;
  }
  Endpoint At(size_t index) const {
    const std::lock_guard lock(mutex_);
    return index < all_.size() ? all_[index] : Endpoint();
  }

  // `endpoint` may be vacant. REQUIRES: configured().size() <= index < kEndpointsMax.
  void SetLearned(size_t index, const Endpoint& endpoint) {
    const std::lock_guard lock(mutex_);
    if (index >= all_.size()) all_.resize(index + 1);
    all_[index] = endpoint;
    count_ = all_.size() - VacanciesOf(all_).count();
    ++version_;
  }

 private:
  const std::vector<Endpoint> configured_;
  mutable std::mutex mutex_;
  std::vector<Endpoint> all_;
  std::atomic<size_t> count_;
  std::atomic<uint64_t> version_ = 0;
};

}  // namespace holdfast::internal
