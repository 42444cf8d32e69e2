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

// Builds a value, and stops at the first error or limit. The library's own builder has no limits,
// and copies the members of an ordered object, with all they contain, whenever the object grows.
class JsonBuilder final : public Json::json_sax_t {
 public:
  const std::string& problem() const { return problem_; }
  Json Take() { return std::move(open_.front().values.front()); }

  bool null() override { return Add(nullptr); }
  bool boolean(bool value) override { return Add(value); }
  bool number_integer(number_integer_t value) override { return Add(value); }
  bool number_unsigned(number_unsigned_t value) override { return Add(value); }
  bool number_float(number_float_t value, const string_t&) override { return Add(value); }
  bool string(string_t& value) override { return Add(std::move(value)); }
  bool binary(binary_t&) override { return false; }
  bool start_object(size_t) override { return Open(); }
  bool start_array(size_t) override { return Open(); }
  bool key(string_t& name) override {
    open_.back().names.push_back(std::move(name));
    return open_.back().names.size() <= kJsonMembersMax ||
           Fail(fmt::format("has an object with more than {} members", kJsonMembersMax));
  }
  bool end_object() override {
    Level level = Close();
    Json::object_t object;
    object.reserve(level.names.size());
    for (size_t i = 0; i < level.names.size(); ++i) {
      object[level.names[i]] = std::move(level.values[i]);
    }
    return Add(std::move(object));
  }
  bool end_array() override { return Add(Close().values); }
  bool parse_error(size_t position, const std::string&, const Json::exception&) override {
    return Fail(fmt::format("is malformed or cut off at byte {}", position));
  }

 private:
  struct Level {
    std::vector<std::string> names;
    Json::array_t values;
  };

  bool Add(Json value) {
    open_.back().values.push_back(std::move(value));
    return ++values_ <= kJsonValuesMax ||
           Fail(fmt::format("has more than {} values: split the request", kJsonValuesMax));
  }
  bool Open() {
    open_.emplace_back();
    return open_.size() - 1 <= kJsonDepthMax ||
           Fail(fmt::format("is nested more than {} levels deep", kJsonDepthMax));
  }
  Level Close() {
    Level level = std::move(open_.back());
    open_.pop_back();
    return level;
  }
  bool Fail(std::string problem) {
    problem_ = std::move(problem);
    return false;
  }

  size_t values_ = 0;
  std::vector<Level> open_ = std::vector<Level>(1);  // The first level receives the whole value.
  std::string problem_;
};

// The parser would take it for the end of the text.
bool HasNul(std::string_view text) { return text.find('\0') != std::string_view::npos; }

Number NumberOf(std::string_view text, const char* name, int64_t min, int64_t max) {
  const absl::StatusOr<int64_t> number = base::ParseWhole<int64_t>(text);
  if (number.ok() && *number >= min && *number <= max) return *number;
  const std::string rule = !number.ok()    ? "a whole number"
                           : *number < min ? fmt::format("at least {}", min)
                                           : fmt::format("at most {}", max);
  return BadRequest(
      fmt::format("Invalid {} of {}: it must be {}", name, base::Printable(text), rule));
}

// Ignoring one of these would store a key that never expires.
constexpr const char* kMistakenExpiryNames[] = {"expirationTtl", "ttl", "expires"};

absl::Status MistakenExpiry(const char* name) {
  return BadRequest(fmt::format("{} is unknown: use expiration_ttl or expiration", name));
}

absl::Status SetExpiryOf(const Number& ttl, const Number& expires, Pair* pair) {
  if (!ttl.ok()) return ttl.status();
  if (!expires.ok()) return expires.status();
  pair->ttl = ttl->value_or(0);
  pair->expires = pair->ttl != 0 ? 0 : expires->value_or(0);
  return absl::OkStatus();
}

absl::StatusOr<Pair> ParsePair(Json& object) {
  Json* const key = MemberOf(object, "key");
  Json* const value = MemberOf(object, "value");
  if (key == nullptr || !key->is_string() || value == nullptr || !value->is_string()) {
    return BadRequest(R"(it must be an object whose "key" and "value" are strings)");
  }
  Pair pair = {.key = std::move(key->get_ref<std::string&>()),
               .value = std::move(value->get_ref<std::string&>())};
  absl::Status status = CheckKey(pair.key);
  if (const Json* const base64 = MemberOf(object, "base64")) {
    if (!base64->is_boolean()) return BadRequest(R"("base64" must be true or false)");
    if (base64->get<bool>() && !absl::Base64Unescape(std::exchange(pair.value, {}), &pair.value)) {
      return BadRequest("the value is not base64");
    }
  }
  if (const Json* const metadata = MemberOf(object, "metadata")) {
    status.Update(pair.SetMetadata(Dump(*metadata)));
  }
  status.Update(pair.SetExpiry(object));
  if (!status.ok()) return InContext(fmt::format("key '{}'", base::Legible(pair.key)), status);
  return pair;
}

absl::Status CheckArray(const Json& array, std::string_view what, size_t count_max) {
  if (!array.is_array()) return BadRequest(fmt::format("the {} must be a JSON array", what));
  if (array.size() <= count_max) return absl::OkStatus();
  return BadRequest(
      fmt::format("a request may have at most {} {}, not {}", count_max, what, array.size()));
}

}  // namespace

absl::StatusOr<Json> ParseJson(std::string_view text, size_t bytes_max) {
  if (text.size() > bytes_max) {
    return HttpError(413, fmt::format("the JSON has more than {} bytes", bytes_max));
  }
  if (HasNul(text)) return BadRequest("the JSON has a zero byte: it must be UTF-8, not UTF-16");
  JsonBuilder builder;
  if (!Json::sax_parse(text, &builder)) return BadRequest("the JSON " + builder.problem());
  return builder.Take();
}

bool IsJson(std::string_view text) {
  return !HasNul(text) && !text.starts_with("\xef\xbb\xbf") && Json::accept(text);
}

std::string Dump(const Json& json, bool ascii_only) {
  return json.dump(-1, ' ', ascii_only, Json::error_handler_t::replace);
}

Json* MemberOf(Json& object, const char* name) {
  const auto it = object.find(name);
  return it == object.end() || it->is_null() ? nullptr : &*it;
}

Json MetadataAsJson(std::string_view metadata) {
  if (metadata.empty()) return nullptr;
  absl::StatusOr<Json> json = ParseJson(metadata, protocol::kMetadataBytesMax);
  return json.ok() ? *std::move(json) : Json(metadata);
}

absl::Status CheckKey(std::string_view key) {
  if (key.empty()) return BadRequest("a key must not be empty");
  if (key == "." || key == "..")
    return BadRequest(fmt::format("'{}' is not allowed as a key", key));
  if (key.size() > kKeyBytesMax) {
    return HttpError(414, fmt::format("UTF-8 encoded length of {} exceeds key length limit of {}",
                                      key.size(), kKeyBytesMax));
  }
  if (base::IsUtf8(key)) return absl::OkStatus();
  return BadRequest(fmt::format("the key '{}' is not UTF-8", base::Printable(key)));
}

absl::StatusOr<std::vector<std::string>> ParseKeys(Json& array, size_t count_max) {
  if (absl::Status status = CheckArray(array, "keys", count_max); !status.ok()) return status;
  std::vector<std::string> keys;
  std::unordered_set<std::string_view> seen;
  for (const Json& element : array) {
    if (!element.is_string()) return BadRequest("every key must be a string");
    const auto& key = element.get_ref<const std::string&>();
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
    return HttpError(413, fmt::format("Metadata length of {} exceeds limit of {}", json_text.size(),
                                      protocol::kMetadataBytesMax));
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
    if (!pair.ok()) return InContext(fmt::format("pair {}", i + 1), pair.status());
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
