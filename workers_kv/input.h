// Parses and validates the input of Workers KV requests. workerd, Cloudflare's Workers runtime,
// forwards almost anything, so every rule is enforced here (Workers KV C5). All errors are the HTTP
// errors of errors.h, with a message for the client. The limits named below are in limits.h.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "wire/http/http_message.h"
#include "workers_kv/json.h"

namespace holdfast::workers_kv {

// A key must be UTF-8 of 1 to kKeyBytesMax bytes, and neither "." nor "..". Returns a 414 if it
// is too long, and a 400 if it breaks another rule.
absl::Status CheckKey(std::string_view key);
// Parses a JSON array of at most `count_max` keys, and removes duplicates. More keys are a 400,
// and each must pass CheckKey. It may modify the strings in `array`.
absl::StatusOr<std::vector<std::string>> ParseKeys(Json& array, size_t count_max);

// An integer parameter, or nullopt if it is absent. In JSON, it may be a number or a string. The
// two functions below read the parameter `name`, drop any fraction, and return a 400 unless it is
// from `min` to `max`, inclusive.
using Number = absl::StatusOr<std::optional<int64_t>>;
Number NumberInQuery(const server::HttpRequest& request, const char* name, int64_t min,
                     int64_t max);
Number NumberInJson(Json& object, const char* name, int64_t min, int64_t max);

// One key with its value, metadata and expiry.
struct Pair {
  std::string key;
  std::string value;
  std::string metadata = {};  // JSON, or empty.
  int64_t ttl = 0;            // Seconds until the key expires, or 0. Used only for writes.
  int64_t expires = 0;        // When the key expires, in Unix seconds, or 0.

  // Fails if the text is not JSON or exceeds 1 KiB. The JSON value null clears the metadata.
  absl::Status SetMetadata(std::string_view json_text);
  // Reads `expiration_ttl` and `expiration`. If both are given, the TTL wins, as in Workers KV.
  // They come from the request's query, or from the members of `object`. Returns a 400 for a value
  // out of range, such as a TTL below kTtlSecondsMin, or for a mistaken name such as `ttl`.
  absl::Status SetExpiry(const server::HttpRequest& request);
  absl::Status SetExpiry(Json& object);
};

// Parses the body of a bulk write. If a key occurs more than once, its last pair wins. It moves the
// strings out of `array`. More than kBulkKeysMax pairs are a 400, and one invalid pair fails all.
absl::StatusOr<std::vector<Pair>> ParsePairs(Json& array);

// A list cursor holds the namespace's id and the last key that a page has examined (Workers KV C4).
std::string EncodeCursor(std::string_view namespace_id, std::string_view last_key);
// Returns the last key, or a 400 if the cursor is malformed or belongs to another namespace.
absl::StatusOr<std::string> DecodeCursor(std::string_view namespace_id, std::string_view cursor);

}  // namespace holdfast::workers_kv
