// The remembered address that new connections to an endpoint use while its name does not resolve.
// All copies of an Endpoint share one. AddressKeeper sets it. Threads: any.
#pragma once

#include <cstdint>
#include <mutex>
#include <string>

namespace holdfast::internal {

class Detour {
 public:
  // A gRPC target such as "ipv4:10.0.0.1:2379". Empty: connections use the name.
  std::string target() const {
    const std::lock_guard lock(mutex_);
    return target_;
  }
  uint64_t version() const {
    const std::lock_guard lock(mutex_);
    return version_;
  }
  // Returns whether this is a change.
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
