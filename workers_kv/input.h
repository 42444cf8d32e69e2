// Checks of what clients send. workerd passes on almost anything, so every rule is enforced here
// (Workers KV C5).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "wire/http_message.h"
#include "workers_kv/json.h"

namespace holdfast::workers_kv {

absl::Status CheckKey(std::string_view key);
// Removes duplicates.
absl::StatusOr<std::vector<std::string>> ParseKeys(Json& array, size_t count_max);

// nullopt: the parameter is absent. In JSON, it may be a number or a string.
using Number = absl::StatusOr<std::optional<int64_t>>;
Number NumberInQuery(const server::HttpRequest& request, const char* name, int64_t min,
                     int64_t max);
Number NumberInJson(Json& object, const char* name, int64_t min, int64_t max);

// One key to be written.
struct Pair {
  std::string key;
  std::string value;
  std::string metadata = {};  // JSON, or empty.
  int64_t ttl = 0;
  int64_t expires = 0;

  absl::Status SetMetadata(std::string_view json_text);
  // If both are given, the TTL counts, as in Workers KV.
  absl::Status SetExpiry(const server::HttpRequest& request);
  absl::Status SetExpiry(Json& object);
};

// The body of a bulk write. If a key occurs more than once, its last pair counts.
absl::StatusOr<std::vector<Pair>> ParsePairs(Json& array);

// A cursor names the namespace and the last key that a page has looked at (Workers KV C4).
std::string EncodeCursor(std::string_view namespace_id, std::string_view last_key);
absl::StatusOr<std::string> DecodeCursor(std::string_view namespace_id, std::string_view cursor);

}  // namespace holdfast::workers_kv
