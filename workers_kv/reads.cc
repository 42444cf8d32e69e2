#include "workers_kv/reads.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/crc32c.h"
#include "base/user_text.h"
#include "wire/http/http_server.h"
#include "workers_kv/errors.h"
#include "workers_kv/limits.h"

namespace holdfast::workers_kv {
namespace {

using etcdserverpb::RangeRequest;
using etcdserverpb::RangeResponse;

// A large value that is replaced while it is read is read again.
constexpr int kReadAttemptsMax = 4;
// This many values of kPartBytes fit within the size limit of a response.
constexpr size_t kKeysPerRead = 25;
// Only a few parts are read at a time, so that a value is in memory only once.
constexpr size_t kPartsPerRead = 2;

using KeyState = ExpiryClock::KeyState;

KeyState ExpiryStateOf(const ExpiryClock::Reading& now, const mvccpb::KeyValue& record) {
  return now.StateOf(record.holdfast_expires(), record.mod_revision());
}

// Returns the time by which to hide these keys. It asks for the time only if one of them expires.
Task<absl::StatusOr<ExpiryClock::Reading>> TimeFor(Store& store, Records& records) {
  std::vector<const mvccpb::KeyValue*> expiring;
  for (const RangeResponse& range : records.ranges) {
    for (const mvccpb::KeyValue& record : range.kvs()) {
      if (record.holdfast_expires() > 0) expiring.push_back(&record);
    }
  }
  if (expiring.empty()) co_return ExpiryClock::Reading();
  const bool may_wait = records.cache_status != CacheStatus::kStale;
  const ExpiryClock::Reading now = co_await store.Now(may_wait);
  // One machine's clock does not prove that a key is still alive.
  if (!now.has_cluster_time) records.cache_status = CacheStatus::kStale;
  for (const mvccpb::KeyValue* const record : expiring) {
    if (ExpiryStateOf(now, *record) != KeyState::kInDoubt) continue;
    co_return HttpError(
        503, fmt::format("a key may have expired, because the clocks of the members that respond "
                         "differ by {} s: correct the wrong clock, or start the other members",
                         now.latest - now.earliest));
  }
  co_return now;
}

std::optional<Pair> TakePair(const std::string& key, const ExpiryClock::Reading& now,
                             RangeResponse* range) {
  if (range->kvs_size() == 0 || ExpiryStateOf(now, range->kvs(0)) != KeyState::kAlive)
    return std::nullopt;
  mvccpb::KeyValue& record = *range->mutable_kvs(0);
  return Pair{.key = key,
              .value = std::move(*record.mutable_value()),
              .metadata = std::move(*record.mutable_holdfast_metadata()),
              .expires = record.holdfast_expires()};
}

bool IsInParts(const Namespace& space, const std::optional<Pair>& pair) {
  return pair.has_value() && space.owns_prefix() && Manifest::LooksLikeOne(pair->value);
}

// Returns nullopt if the parts do not add up to the value.
Task<absl::StatusOr<std::optional<std::string>>> ReadParts(Store& store, const Namespace& space,
                                                           const std::string& key,
                                                           const Manifest& manifest,
                                                           ReadConsistency consistency) {
  const Upload upload = {space.StoreKey(key), manifest.upload};
  const absl::Duration timeout =
      kCallTimeout + absl::FromChrono(server::UploadTimeOf(kPartsPerRead * kPartBytes));
  std::optional<std::string> value(std::in_place);
  value->reserve(manifest.bytes);
  for (size_t first = 0; first < manifest.parts() && value->size() == first * kPartBytes;
       first += kPartsPerRead) {
    const std::vector<RangeRequest> ranges(
        1, RangeOf(upload.PartKey(first), upload.PartKey(first + kPartsPerRead)));
    const absl::StatusOr<Records> records = co_await store.Read(ranges, consistency, timeout);
    if (!records.ok()) co_return records.status();
    for (const mvccpb::KeyValue& part : records->ranges[0].kvs()) *value += part.value();
  }
  if (value->size() != manifest.bytes || base::Crc32c(*value) != manifest.crc32c) value.reset();
  co_return value;
}

absl::Status CorruptValueError(const std::string& key) {
  return HttpError(500, fmt::format("the value of '{}' is stored in parts, which are missing or "
                                    "damaged: write the key again, or roll back its namespace",
                                    base::EscapeForMessage(key)));
}

absl::Status AppendMember(const BulkGet& request, const std::string& key,
                          const std::optional<Pair>& pair, std::string* json) {
  *json += fmt::format("{}{}:", json->size() > 1 ? "," : "", Dump(key));
  if (!pair.has_value()) {
    *json += "null";
    return absl::OkStatus();
  }
  if (request.as_json && !IsJson(pair->value)) {
    return BadRequest(fmt::format("the value of '{}' is not JSON", base::EscapeForMessage(key)));
  }
  if (request.with_metadata) *json += R"({"value":)";
  *json += request.as_json ? pair->value : Dump(pair->value);
  if (!request.with_metadata) return absl::OkStatus();
  *json += R"(,"metadata":)" + MetadataAsJson(pair->metadata);
  if (pair->expires != 0) *json += fmt::format(R"(,"expiration":{})", pair->expires);
  *json += '}';
  return absl::OkStatus();
}

absl::StatusOr<RangeRequest> FirstRangeOf(const Namespace& space,
                                          const server::HttpRequest& request) {
  const std::string_view prefix = request.Query("prefix");
  if (!prefix.empty() && !prefix.starts_with('.')) {
    if (absl::Status status = CheckKey(prefix); !status.ok()) return WithContext("prefix", status);
  }
  std::string begin = space.StoreKey(prefix);
  std::string end = std::min(begin + '\xff', space.KeysEnd());
  if (const std::string_view cursor = request.Query("cursor"); !cursor.empty()) {
    const absl::StatusOr<std::string> last_key = DecodeCursor(space.id, cursor);
    if (!last_key.ok()) return last_key.status();
    begin = std::clamp(space.StoreKey(*last_key) + '\0', std::min(begin, end), end);
  }
  RangeRequest range = RangeOf(std::move(begin), std::move(end));
  range.set_keys_only(true);
  range.set_holdfast_uncounted(true);
  return range;
}

}  // namespace

Task<absl::StatusOr<GetResult>> Get(Store& store, const Namespace& space, const std::string& key,
                                    ReadConsistency consistency, bool with_value) {
  const RangeRequest range = RangeOf(space.StoreKey(key));
  std::string failed_upload;
  size_t reserved_bytes = 0;
  for (int attempt = 0; attempt < kReadAttemptsMax; ++attempt) {
    absl::StatusOr<Records> records = co_await store.Read(range, consistency);
    if (!records.ok()) co_return records.status();
    const auto now = co_await TimeFor(store, *records);
    if (!now.ok()) co_return now.status();
    GetResult lookup;
    lookup.pair = TakePair(key, *now, &records->ranges[0]);
    lookup.cache_status = records->cache_status;
    if (lookup.pair.has_value() && !with_value) lookup.pair->value.clear();
    if (!IsInParts(space, lookup.pair)) co_return lookup;

    const std::optional<Manifest> manifest = Manifest::Decode(lookup.pair->value);
    if (!manifest.has_value()) co_return CorruptValueError(key);
    if (manifest->bytes > reserved_bytes) {
      const absl::Status reserved = co_await store.AwaitMemory(manifest->bytes - reserved_bytes);
      if (!reserved.ok()) co_return reserved;
      reserved_bytes = manifest->bytes;
    }
    const ReadConsistency parts_consistency =
        attempt == 0 ? ReadConsistency::AnyAge() : consistency;
    auto value = co_await ReadParts(store, space, key, *manifest, parts_consistency);
    if (!value.ok()) co_return value.status();
    if (value->has_value()) {
      lookup.pair->value = std::move(**value);
      co_return lookup;
    }
    // The value may just have been replaced. It is corrupt only if the same upload fails again.
    if (attempt > 1 && manifest->upload == failed_upload) co_return CorruptValueError(key);
    failed_upload = manifest->upload;
    consistency = ReadConsistency::Linearizable();
  }
  co_return HttpError(429, "the value is being replaced faster than it can be read: try again");
}

absl::StatusOr<BulkGet> BulkGet::Parse(std::string_view body) {
  absl::StatusOr<Json> json = ParseJson(body, kSmallJsonBytesMax);
  if (!json.ok()) return json.status();
  Json* const keys = MemberOf(*json, "keys");
  if (keys == nullptr) return BadRequest(R"(the body must be an object with "keys")");
  absl::StatusOr<std::vector<std::string>> names = ParseKeys(*keys, kBulkGetKeysMax);
  if (!names.ok()) return names.status();
  const Json* const type = MemberOf(*json, "type");
  if (type != nullptr && *type != "text" && *type != "json") {
    return BadRequest(R"("type" must be "text" or "json")");
  }
  const Json* const with_metadata = MemberOf(*json, "withMetadata");
  const Number cache_ttl = NumberInJson(*json, "cacheTtl", kCacheTtlSecondsMin, INT32_MAX);
  if (!cache_ttl.ok()) return cache_ttl.status();
  return BulkGet{.keys = *std::move(names),
                 .as_json = type != nullptr && *type == "json",
                 .with_metadata = with_metadata != nullptr && *with_metadata == true,
                 .cache_ttl = *cache_ttl};
}

Task<absl::StatusOr<BulkValues>> GetMany(Store& store, const Namespace& space,
                                         const BulkGet& request, ReadConsistency consistency) {
  BulkValues values;
  values.json = "{";
  size_t bytes = 0;
  for (size_t first = 0; first < request.keys.size(); first += kKeysPerRead) {
    std::vector<RangeRequest> ranges;
    for (size_t i = first; i < std::min(first + kKeysPerRead, request.keys.size()); ++i) {
      ranges.push_back(RangeOf(space.StoreKey(request.keys[i])));
    }
    absl::StatusOr<Records> records = co_await store.Read(ranges, consistency, kCallTimeout);
    if (!records.ok()) co_return records.status();
    const auto now = co_await TimeFor(store, *records);
    if (!now.ok()) co_return now.status();
    values.cache_status = std::max(values.cache_status, records->cache_status);
    for (size_t i = 0; i < ranges.size(); ++i) {
      const std::string& key = request.keys[first + i];
      std::optional<Pair> pair = TakePair(key, *now, &records->ranges[i]);
      if (IsInParts(space, pair)) {
        absl::StatusOr<GetResult> whole =
            co_await Get(store, space, key, consistency, /*with_value=*/true);
        if (!whole.ok()) co_return whole.status();
        pair = std::move(whole->pair);
        values.cache_status = std::max(values.cache_status, whole->cache_status);
      }
      bytes += pair.has_value() ? pair->value.size() : 0;
      if (bytes > kValueBytesMax) {
        co_return HttpError(
            413, fmt::format("the values exceed {} bytes together: get fewer", kValueBytesMax));
      }
      const size_t before = values.json.size();
      absl::Status status = AppendMember(request, key, pair, &values.json);
      if (status.ok()) status = store.Reserve(values.json.size() - before);
      if (!status.ok()) co_return status;
    }
  }
  values.json += '}';
  co_return values;
}

std::string ListPage::KeysAsJson(bool quotes_metadata) const {
  std::string json = "[";
  for (const Pair& pair : keys) {
    json += fmt::format(R"({}{{"name":{})", json.size() > 1 ? "," : "", Dump(pair.key));
    if (pair.expires != 0) json += fmt::format(R"(,"expiration":{})", pair.expires);
    if (const std::string metadata = MetadataAsJson(pair.metadata); metadata != "null")
      json += R"(,"metadata":)" + (quotes_metadata ? Dump(metadata) : metadata);
    json += '}';
  }
  return json + ']';
}

Task<absl::StatusOr<ListPage>> List(Store& store, const Namespace& space,
                                    const server::HttpRequest& request, const char* limit_name,
                                    ReadConsistency consistency) {
  const Number limit = NumberInQuery(request, limit_name, 1, kListKeysMax);
  if (!limit.ok()) co_return limit.status();
  absl::StatusOr<RangeRequest> range = FirstRangeOf(space, request);
  if (!range.ok()) co_return range.status();
  const auto wanted = static_cast<size_t>(limit->value_or(kListKeysMax));
  range->set_limit(static_cast<int64_t>(wanted));

  ListPage page;
  for (int64_t examined = 0; examined < kListRecordsMax && page.keys.size() < wanted;) {
    absl::StatusOr<Records> records = co_await store.Read(*range, consistency);
    if (!records.ok()) co_return records.status();
    const auto now = co_await TimeFor(store, *records);
    if (!now.ok()) co_return now.status();
    page.cache_status = std::max(page.cache_status, records->cache_status);
    const RangeResponse& response = records->ranges[0];
    int taken = 0;
    std::string_view name;
    for (; taken < response.kvs_size() && page.keys.size() < wanted; ++taken) {
      const mvccpb::KeyValue& record = response.kvs(taken);
      name = std::string_view(record.key()).substr(space.prefix.size());
      // Other clients of the store can write keys that Workers KV cannot name.
      if (ExpiryStateOf(*now, record) != KeyState::kAlive || !CheckKey(name).ok()) continue;
      page.keys.push_back({.key = std::string(name),
                           .value = "",
                           .metadata = record.holdfast_metadata(),
                           .expires = record.holdfast_expires()});
    }
    const bool complete = taken == response.kvs_size() && !response.more();
    page.cursor = complete ? "" : EncodeCursor(space.id, name);
    if (complete) break;
    examined += taken;
    range->set_key(space.StoreKey(name) + '\0');
    range->set_limit(kListKeysMax);
  }
  co_return page;
}

}  // namespace holdfast::workers_kv
