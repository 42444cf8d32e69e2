// Dear checks that have passed lately (Accounts U9): "this secret fits that hash, or public key".
// Such a fact never turns false, so nothing is ever to be taken back; whether the hash is still the
// user's is asked anew at each check.
//
// Threads: all, and forked children: there is no lock. A race can only lose an entry, or keep it
// for another's time.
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

class RememberedChecks {
 public:
  static constexpr size_t kEntriesMax = 1 << 16;
  static constexpr absl::Duration kKeptFor = absl::Minutes(10);

  RememberedChecks();

  // What `check` says, or has said yes to. REQUIRES: every `against` has the same length.
  bool Passes(std::string_view against, std::string_view secret, int64_t now_ns,
              absl::FunctionRef<bool()> check);

 private:
  // 128 bits of a digest under `salt_`.
  struct Slot {
    std::atomic<uint64_t> low = 0;
    std::atomic<uint64_t> high = 0;
    std::atomic<int64_t> until_ns = 0;
  };

  const std::string salt_;
  std::vector<Slot> slots_;
};

}  // namespace holdfast::internal
