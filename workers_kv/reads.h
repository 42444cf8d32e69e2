// Reading the keys of a namespace. A key is hidden from the second in which it expires, even if the
// store has not deleted it yet (Expiry E4).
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

struct Lookup {
  std::optional<Pair> pair;
  CacheStatus cache_status = CacheStatus::kMiss;
};
// Without `with_value`, the value of the result is empty.
Task<absl::StatusOr<Lookup>> Get(Store& store, const Namespace& space, const std::string& key,
                                 ReadLevel level, bool with_value);

struct BulkGet {
  std::vector<std::string> keys;
  bool as_json = false;
  bool with_metadata = false;
  std::optional<int64_t> cache_ttl;

  static absl::StatusOr<BulkGet> Parse(std::string_view body);
};
struct BulkValues {
  std::string json;  // An object with a member for each key.
  CacheStatus cache_status = CacheStatus::kHit;
};
Task<absl::StatusOr<BulkValues>> GetMany(Store& store, const Namespace& space,
                                         const BulkGet& request, ReadLevel level);

struct Page {
  std::vector<Pair> keys;  // Without values.
  std::string cursor;      // Empty on the last page.
  CacheStatus cache_status = CacheStatus::kHit;

  // An array of objects with a name, and perhaps an expiration and metadata.
  std::string KeysAsJson(bool quotes_metadata) const;
};
// Takes `prefix`, `cursor` and the parameter `limit_name` from the request's query.
Task<absl::StatusOr<Page>> List(Store& store, const Namespace& space,
                                const server::HttpRequest& request, const char* limit_name,
                                ReadLevel level);

}  // namespace holdfast::workers_kv
