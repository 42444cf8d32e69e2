// The limits of the Workers KV interface. Those of the first group are Cloudflare's.
#pragma once

#include <cstddef>
#include <cstdint>

#include "absl/time/time.h"
#include "protocol/large_values.h"

namespace holdfast::workers_kv {

inline constexpr size_t kKeyBytesMax = 512;
// The limit on a namespace's title.
inline constexpr size_t kTitleBytesMax = 512;
inline constexpr size_t kValueBytesMax = protocol::kLargeValueBytesMax;
inline constexpr int64_t kTtlSecondsMin = 60;
// A read's cacheTtl is how stale its result may be.
inline constexpr int64_t kCacheTtlSecondsMin = 30;
inline constexpr int64_t kCacheTtlSecondsDefault = 60;
// The maximum and default number of keys in one page of a list.
inline constexpr int64_t kListKeysMax = 1000;
// The limit on the keys of one bulk read.
inline constexpr size_t kBulkGetKeysMax = 100;
// These two limit the keys and the request body of one bulk write or bulk delete.
inline constexpr size_t kBulkKeysMax = 10'000;
inline constexpr size_t kBulkBytesMax = size_t{100} << 20;

inline constexpr int64_t kNamespacesMax = 10'000;
// A larger value is stored in parts of this size.
using protocol::kPartBytes;
// A bulk write may import an older export, so it accepts keys that expired up to this long ago. An
// earlier time is a mistake, such as a TTL in the wrong field.
inline constexpr int64_t kImportDelaySecondsMax = int64_t{30} * 24 * 3600;
// The bytes allowed for the metadata and the framing of a form, in addition to the value.
inline constexpr size_t kFormOverheadBytesMax = size_t{256} << 10;
// A page of a list ends early after this many records, if most of them have expired.
inline constexpr int64_t kListRecordsMax = 10'000;
// The memory limit for the bodies and large values of all requests in flight. It is lowered to half
// of the process's memory limit if that is less. Further writes get 429.
inline constexpr size_t kInFlightBytesMax = size_t{256} << 20;
// A large read waits while half of that memory is in use, and gets 429 after this time.
inline constexpr absl::Duration kMemoryWaitMax = absl::Seconds(30);
// The timeout of each call to the store, to which the time to transfer its bytes over a slow
// network is added.
inline constexpr absl::Duration kCallTimeout = absl::Seconds(10);

}  // namespace holdfast::workers_kv
