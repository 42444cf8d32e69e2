// The limits of the Workers KV interface. Those of the first group are Cloudflare's.
#pragma once

#include <cstddef>
#include <cstdint>

#include "absl/time/time.h"

namespace holdfast::workers_kv {

inline constexpr size_t kKeyBytesMax = 512;
inline constexpr size_t kTitleBytesMax = 512;
inline constexpr size_t kValueBytesMax = size_t{25} << 20;
inline constexpr int64_t kTtlSecondsMin = 60;
inline constexpr int64_t kCacheTtlSecondsMin = 30;
inline constexpr int64_t kCacheTtlSecondsDefault = 60;
inline constexpr int64_t kListKeysMax = 1000;
inline constexpr size_t kBulkGetKeysMax = 100;
inline constexpr size_t kBulkKeysMax = 10'000;
inline constexpr size_t kBulkBytesMax = size_t{100} << 20;

inline constexpr int64_t kNamespacesMax = 10'000;
// A larger value is stored in parts of this size, so that no log entry delays the heartbeats.
inline constexpr size_t kPartBytes = size_t{1} << 20;
// Room for the metadata and the framing of a form, besides the value.
inline constexpr size_t kFormOverheadBytesMax = size_t{256} << 10;
// A page of a list ends early after this many records, if most of them have expired.
inline constexpr int64_t kListRecordsMax = 10'000;
// The bodies and large values of all requests in progress. Further requests get 429.
inline constexpr size_t kInFlightBytesMax = size_t{256} << 20;
// Each call to the store gets this long, plus the time that its bytes need on a slow link.
inline constexpr absl::Duration kCallTimeout = absl::Seconds(10);

}  // namespace holdfast::workers_kv
