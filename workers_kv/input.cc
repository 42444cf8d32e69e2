#include "workers_kv/input.h"

#include <fmt/format.h>

#include <unordered_map>
#include <unordered_set>
#include <utility>

#include "absl/strings/escaping.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "protocol/key_attributes.h"
#include "workers_kv/errors.h"
#include "workers_kv/limits.h"

namespace holdfast::workers_kv {
namespace {

constexpr std::string_view kCursorFormat = "1";

// Uses Cloudflare's wording, because programs match on it.
std::string_view SubjectOf(std::string_view name) {
  if (name == "expiration_ttl") return "Expiration TTL";
  return name == "cache_ttl" || name == "cacheTtl" ? "Cache TTL" : "It";
}

// Truncates a fraction, as Miniflare does.
Number NumberOf(std::string_view text, const char* name, int64_t min, int64_t max) {
  const size_t point = text.find_last_not_of("0123456789");
  const bool has_fraction = point != std::string_view::npos && text[point] == '.';
  const absl::StatusOr<int64_t> number =
      base::ParseInteger<int64_t>(has_fraction ? text.substr(0, point) : text);
  if (number.ok() && *number >= min && *number <= max) return *number;
  const std::string rule = !number.ok() || *number <= 0 ? "Please specify integer greater than 0"
                           : *number < min
                               ? fmt::format("{} must be at least {}", SubjectOf(name), min)
                               : fmt::format("{} must be at most {}", SubjectOf(name), max);
  return BadRequest(fmt::format("Invalid {} of {}. {}.", name, base::Printable(text), rule));
}

// Ignoring one of these would store a key that never expires.
constexpr const char* kMistakenExpiryNames[] = {"expirationTtl", "ttl", "expires"};

absl::Status MistakenExpiry(const char* name) {
  return BadRequest(fmt::format("{} is unknown: use expiration_ttl or expiration", name));
}

absl::Status SetExpiryOf(const Number& ttl, const Number& expires, Pair* pair) {
  if (!ttl.ok()) return ttl.status();
  pair->ttl = ttl->value_or(0);
  // With a TTL, `expires` is ignored even if it is invalid. workerd sends null as 0.
  if (pair->ttl != 0) return absl::OkStatus();
  if (!expires.ok()) return expires.status();
  pair->expires = expires->value_or(0);
  return absl::OkStatus();
}

absl::StatusOr<Pair> ParsePair(Json& object) {
  Json* const key = MemberOf(object, "key");
  Json* const value = MemberOf(object, "value");
  if (key == nullptr || !key->is_string() || value == nullptr || !value->is_string()) {
    return BadRequest(R"(it must be an object whose "key" and "value" are strings)");
  }
  Pair pair = {.key = WellFormed(std::move(key->get_ref<std::string&>())),
               .value = WellFormed(std::move(value->get_ref<std::string&>()))};
  absl::Status status = CheckKey(pair.key);
  if (const Json* const base64 = MemberOf(object, "base64")) {
    if (!base64->is_boolean()) return BadRequest(R"("base64" must be true or false)");
    if (base64->get<bool>() && !absl::Base64Unescape(std::exchange(pair.value, {}), &pair.value)) {
      return BadRequest("the value is not base64");
    }
  }
  if (const Json* const metadata = MemberOf(object, "metadata")) {
    status.Update(pair.SetMetadata(DumpExactly(*metadata)));
  }
  status.Update(pair.SetExpiry(object));
  if (!status.ok())
    return WithContext(fmt::format("key '{}'", base::EscapeForMessage(pair.key)), status);
  return pair;
}

absl::Status CheckArray(const Json& array, std::string_view what, size_t count_max) {
  if (!array.is_array()) return BadRequest(fmt::format("the {} must be a JSON array", what));
  if (array.size() <= count_max) return absl::OkStatus();
  return BadRequest(
      fmt::format("a request may have at most {} {}, not {}", count_max, what, array.size()));
}

}  // namespace

absl::Status CheckKey(std::string_view key) {
  if (key.empty()) return BadRequest("Key names must not be empty.");
  if (key == "." || key == "..")
    return BadRequest(fmt::format(R"(Illegal key name "{}". Please use a different name.)", key));
  if (key.size() > kKeyBytesMax) {
    return HttpError(414, fmt::format("UTF-8 encoded length of {} exceeds key length limit of {}.",
                                      key.size(), kKeyBytesMax));
  }
  if (base::IsUtf8(key)) return absl::OkStatus();
  return BadRequest(fmt::format("the key '{}' is not UTF-8", base::Printable(key)));
}

absl::StatusOr<std::vector<std::string>> ParseKeys(Json& array, size_t count_max) {
  if (absl::Status status = CheckArray(array, "keys", count_max); !status.ok()) return status;
  std::vector<std::string> keys;
  std::unordered_set<std::string_view> seen;
  for (Json& element : array) {
    if (!element.is_string()) return BadRequest("every key must be a string");
    auto& key = element.get_ref<std::string&>();
    key = WellFormed(std::move(key));
    if (absl::Status status = CheckKey(key); !status.ok()) return status;
    if (seen.insert(key).second) keys.push_back(key);
  }
  return keys;
}

Number NumberInQuery(const server::HttpRequest& request, const char* name, int64_t min,
                     int64_t max) {
  if (!request.HasQuery(name)) return std::nullopt;
  if (request.Query(name).empty()) return BadRequest(fmt::format("{} is empty", name));
  return NumberOf(request.Query(name), name, min, max);
}

Number NumberInJson(Json& object, const char* name, int64_t min, int64_t max) {
  const Json* const member = MemberOf(object, name);
  if (member == nullptr) return std::nullopt;
  return NumberOf(member->is_string() ? member->get<std::string>() : Dump(*member), name, min, max);
}

absl::Status Pair::SetMetadata(std::string_view json_text) {
  if (json_text.size() > protocol::kMetadataBytesMax) {
    return HttpError(413, fmt::format("Metadata length of {} exceeds limit of {}.",
                                      json_text.size(), protocol::kMetadataBytesMax));
  }
  if (!IsJson(json_text)) return BadRequest("the metadata is not JSON");
  metadata = json_text == "null" ? "" : json_text;
  return absl::OkStatus();
}

absl::Status Pair::SetExpiry(const server::HttpRequest& request) {
  for (const char* const name : kMistakenExpiryNames) {
    if (request.HasQuery(name)) return MistakenExpiry(name);
  }
  return SetExpiryOf(
      NumberInQuery(request, "expiration_ttl", kTtlSecondsMin, protocol::kTtlSecondsMax),
      NumberInQuery(request, "expiration", 1, protocol::kExpiresMax), this);
}

absl::Status Pair::SetExpiry(Json& object) {
  for (const char* const name : kMistakenExpiryNames) {
    if (MemberOf(object, name) != nullptr) return MistakenExpiry(name);
  }
  return SetExpiryOf(
      NumberInJson(object, "expiration_ttl", kTtlSecondsMin, protocol::kTtlSecondsMax),
      NumberInJson(object, "expiration", 1, protocol::kExpiresMax), this);
}

absl::StatusOr<std::vector<Pair>> ParsePairs(Json& array) {
  if (absl::Status status = CheckArray(array, "pairs", kBulkKeysMax); !status.ok()) return status;
  std::vector<Pair> pairs;
  std::unordered_map<std::string, size_t> places;
  for (size_t i = 0; i < array.size(); ++i) {
    absl::StatusOr<Pair> pair = ParsePair(array[i]);
    if (!pair.ok()) return WithContext(fmt::format("pair {}", i + 1), pair.status());
    const auto [place, is_new] = places.emplace(pair->key, pairs.size());
    (is_new ? pairs.emplace_back() : pairs[place->second]) = *std::move(pair);
  }
  return pairs;
}

std::string EncodeCursor(std::string_view namespace_id, std::string_view last_key) {
  return absl::WebSafeBase64Escape(fmt::format("{}{}{}", kCursorFormat, namespace_id, last_key));
}

absl::StatusOr<std::string> DecodeCursor(std::string_view namespace_id, std::string_view cursor) {
  const std::string head = fmt::format("{}{}", kCursorFormat, namespace_id);
  std::string text;
  if (!absl::WebSafeBase64Unescape(base::ToAbsl(cursor), &text) || !text.starts_with(head)) {
    return BadRequest("the cursor does not come from a list of this namespace: list without it");
  }
  return text.substr(head.size());
}

}  // namespace holdfast::workers_kv
