// Reads the keys of a Workers KV namespace. A key is hidden from the second in which it expires,
// even if the store has not deleted it yet (Expiry E4). In every function, `store` makes the etcd
// calls for the current request, `consistency` says how stale the data may be, and errors are the
// HTTP errors of errors.h. The limits named below are in limits.h.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "workers_kv/input.h"
#include "workers_kv/layout.h"
#include "workers_kv/store.h"
#include "workers_kv/task.h"

namespace holdfast::workers_kv {

// In all results, `cache_status` says where the data came from and whether it may be outdated. It
// is sent as the CF-Cache-Status header.
struct GetResult {
  std::optional<Pair> pair;
  CacheStatus cache_status = CacheStatus::kMiss;
};
// Reads one key. The result has no pair if the key is missing or expired. Unless `with_value` is
// set, the pair's value is empty.
Task<absl::StatusOr<GetResult>> Get(Store& store, const Namespace& space, const std::string& key,
                                    ReadConsistency consistency, bool with_value);

// A request for several keys.
struct BulkGet {
  std::vector<std::string> keys;
  bool as_json = false;  // Whether values are returned as JSON instead of as strings.
  bool with_metadata = false;
  std::optional<int64_t> cache_ttl;  // How stale the values may be, in seconds.

  // Parses a JSON object with "keys", and optionally "type", "withMetadata" and "cacheTtl".
  static absl::StatusOr<BulkGet> Parse(std::string_view body);
};
struct BulkValues {
  std::string json;  // A JSON object with a member for each key.
  CacheStatus cache_status = CacheStatus::kHit;
};
// Reads the keys in batches, so not necessarily at one revision. A missing or expired key has the
// value null. Returns a 413 if the values exceed kValueBytesMax together, and a 400 if `as_json` is
// set and one is not JSON. It ignores `cache_ttl`: the caller must pass that, or else
// kCacheTtlSecondsDefault, as `consistency.max_age`.
Task<absl::StatusOr<BulkValues>> GetMany(Store& store, const Namespace& space,
                                         const BulkGet& request, ReadConsistency consistency);

struct ListPage {
  std::vector<Pair> keys;  // Without values.
  std::string cursor;      // Requests the next page. Empty on the last page.
  CacheStatus cache_status = CacheStatus::kHit;

  // Returns a JSON array with each key's name, and its expiration and metadata if it has them. With
  // `quotes_metadata`, the metadata is a string that contains JSON.
  std::string KeysAsJson(bool quotes_metadata) const;
};
// Returns one page of keys. It reads `prefix`, `cursor` and the page size from the request's query,
// where the page size is called `limit_name`. Its default is kListKeysMax, and a larger one is a
// 400. A page before the last may be short or empty if many keys have expired.
Task<absl::StatusOr<ListPage>> List(Store& store, const Namespace& space,
                                    const server::HttpRequest& request, const char* limit_name,
                                    ReadConsistency consistency);

}  // namespace holdfast::workers_kv
