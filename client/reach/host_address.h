// The remembered IP address that new connections to an endpoint use while its DNS name does not
// resolve. All copies of an Endpoint share one instance, which AddressKeeper sets. It is
// thread-safe.
#pragma once

#include <cstdint>
#include <mutex>
#include <string>

namespace holdfast::internal {

class FallbackAddress {
 public:
  // Returns a gRPC target such as "ipv4:10.0.0.1:2379", or an empty string if connections use the
  // name.
  std::string target() const {
    const std::lock_guard lock(mutex_);
    return target_;
  }
  uint64_t version() const {
    const std::lock_guard lock(mutex_);
    return version_;
  }
  // Sets the target. An empty one makes connections use the name again. Returns true if the target
  // has changed, which also increases version().
  bool Set(const std::string& target) {
    const std::lock_guard lock(mutex_);
    if (target == target_) return false;
    target_ = target;
    ++version_;
    return true;
  }

 private:
  mutable std::mutex mutex_;
  std::string target_;
  uint64_t version_ = 0;
};

}  // namespace holdfast::internal
