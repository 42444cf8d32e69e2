#include "client/accounts/verification_cache.h"

#include <algorithm>
#include <cstring>
#include <span>

#include "client/accounts/digests.h"

namespace holdfast::internal {

VerificationCache::VerificationCache() : salt_(RandomBytes(kSha256Bytes)), slots_(kEntriesMax) {}

bool VerificationCache::Verify(std::string_view against, std::string_view secret, int64_t now_ns,
                               absl::FunctionRef<bool()> check) {
  constexpr size_t kWays = 8;
  uint64_t words[3];
  std::memcpy(words, Sha256Of({salt_, against, secret}).data(), sizeof(words));
  const std::span<Slot> set(&slots_[words[2] % (kEntriesMax / kWays) * kWays], kWays);
  for (const Slot& slot : set) {
    if (slot.low == words[0] && slot.high == words[1] && now_ns < slot.until_ns) return true;
  }
  if (!check()) return false;
  Slot& oldest =
      *std::ranges::min_element(set, {}, [](const Slot& slot) { return slot.until_ns.load(); });
  oldest.low = words[0];
  oldest.high = words[1];
  oldest.until_ns = now_ns + absl::ToInt64Nanoseconds(kKeptFor);
  return true;
}

}  // namespace holdfast::internal
