// The texts and figures that members and their clients share for the limits of a prefix
// (docs/internals/prefix-limits.md).
#pragma once

#include <cstdint>

namespace holdfast::protocol {

// This trailer names the prefix whose rate a write has exceeded. The member is not overloaded.
inline constexpr char kRateLimitKey[] = "holdfast-rate-limit";
// Changes of accounts are pushed with this reason, by which members recognize them.
inline constexpr char kAccountPushReason[] = "accounts are never staged";

// A rate in bytes counts this much for each put, beside its key, value and metadata.
inline constexpr int64_t kPutOverheadBytes = 128;
// A prefix that was idle accepts the bytes of this many seconds at once.
inline constexpr int64_t kByteBurstSeconds = 60;
inline constexpr int64_t kBytesPerSecondMax = int64_t{1} << 40;

// Returns the disk space that the last 15 minutes of history can take if each of `members` accepts
// one byte a second (Limits L7). The history has a value twice: as the new value of one event, and
// as the previous value of the next.
constexpr int64_t HistoryBytesPerRate(int64_t members) {
  constexpr int64_t kRecentSeconds = int64_t{15} * 60;
  return 2 * (kRecentSeconds + kByteBurstSeconds) * members;
}

}  // namespace holdfast::protocol
