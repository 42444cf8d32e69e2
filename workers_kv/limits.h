// The limits of the Workers KV interface. Those of the first group are Cloudflare's.
#pragma once

#include <cstddef>
#include <cstdint>

#include "absl/time/time.h"
#include "protocol/large_values.h"

namespace holdfast::workers_kv {

inline constexpr size_t kKeyBytesMax = 512;
inline constexpr size_t kTitleBytesMax = 512;
inline constexpr size_t kValueBytesMax = protocol::kLargeValueBytesMax;
inline constexpr int64_t kTtlSecondsMin = 60;
inline constexpr int64_t kCacheTtlSecondsMin = 30;
inline constexpr int64_t kCacheTtlSecondsDefault = 60;
inline constexpr int64_t kListKeysMax = 1000;
inline constexpr size_t kBulkGetKeysMax = 100;
inline constexpr size_t kBulkKeysMax = 10'000;
inline constexpr size_t kBulkBytesMax = size_t{100} << 20;

inline constexpr int64_t kNamespacesMax = 10'000;
using protocol::kPartBytes;
// A bulk write may be an import of an older export, so it takes keys that expired this long ago. An
// earlier time is a mistake, such as a TTL in the wrong field.
inline constexpr int64_t kImportDelaySecondsMax = int64_t{30} * 24 * 3600;
// Room for the metadata and the framing of a form, besides the value.
inline constexpr size_t kFormOverheadBytesMax = size_t{256} << 10;
// A page of a list ends early after this many records, if most of them have expired.
inline constexpr int64_t kListRecordsMax = 10'000;
// The bodies and large values of all requests in progress, and at most half of the process's memory
// limit. Further writes get 429.
inline constexpr size_t kInFlightBytesMax = size_t{256} << 20;
// A large read waits while half of that is in use, and gets 429 after this time.
inline constexpr absl::Duration kMemoryWaitMax = absl::Seconds(30);
// Each call to the store gets this long, plus the time that its bytes need on a slow link.
inline constexpr absl::Duration kCallTimeout = absl::Seconds(10);

}  // namespace holdfast::workers_kv
