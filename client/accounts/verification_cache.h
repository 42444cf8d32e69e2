// Caches expensive verifications that have recently succeeded: that a password matches a hash, or
// that a token's signature matches a public key (Accounts U9). Such a fact never becomes false, so
// entries need no invalidation. Each login check still looks up whether the hash is the user's
// current one.
//
// This class is lock-free and thread-safe, and also safe in a forked child. A race can only lose an
// entry, or give it the expiry time of another entry.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/time/time.h"

namespace holdfast::internal {

class VerificationCache {
 public:
  static constexpr size_t kEntriesMax = 1 << 16;
  static constexpr absl::Duration kKeptFor = absl::Minutes(10);

  VerificationCache();

  // Returns true if `secret` has recently been verified for `against`, which is a hash or a public
  // key. Otherwise returns the result of `check`, and caches it if it is true. An entry lasts for
  // at most kKeptFor. `now_ns` is the current time on a monotonic clock, which must be the same in
  // all calls.
  // REQUIRES: `against` has the same length in all calls.
  bool Verify(std::string_view against, std::string_view secret, int64_t now_ns,
              absl::FunctionRef<bool()> check);

 private:
  // Holds 128 bits of a digest that is salted with `salt_`.
  struct Slot {
    std::atomic<uint64_t> low = 0;
    std::atomic<uint64_t> high = 0;
    std::atomic<int64_t> until_ns = 0;
  };

  const std::string salt_;
  std::vector<Slot> slots_;
};

}  // namespace holdfast::internal
