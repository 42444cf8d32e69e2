// What a member still accepts for corrections while the store is full. A correction is a push,
// which includes every change of accounts, or an undo or a rollback.
//
// Any writer can mark a write as a push, so each user has a share of its own for small corrections.
// Only users with the permission to push can draw on the common share. Thread-safe.
#pragma once

#include <cstdint>
#include <map>
#include <mutex>

namespace holdfast::server {

class SpaceReserve {
 public:
  static constexpr uint64_t kSmallRequestBytes = uint64_t{16} << 10;
  static constexpr uint64_t kUserBytes = uint64_t{1} << 20;
  static constexpr uint64_t kCommonBytes = uint64_t{12} << 20;  // It holds a batch of a rollback.

  // Charges a request, and returns false if it does not fit. `user` is 0 without authentication.
  bool Take(uint64_t user, bool may_push, uint64_t bytes) {
    const auto take = [bytes](uint64_t& used, uint64_t share) {
      const bool fits = used + bytes <= share;
      if (fits) used += bytes;
      return fits;
    };
    const std::lock_guard lock(mutex_);
    return (bytes <= kSmallRequestBytes && take(used_by_user_[user], kUserBytes)) ||
           (may_push && take(used_in_common_, kCommonBytes));
  }

  // Call this while the store is not full.
  void Refill() {
    const std::lock_guard lock(mutex_);
    used_by_user_.clear();
    used_in_common_ = 0;
  }

 private:
  std::mutex mutex_;
  std::map<uint64_t, uint64_t> used_by_user_;
  uint64_t used_in_common_ = 0;
};

}  // namespace holdfast::server
