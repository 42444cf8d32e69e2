#include "workers_kv/namespaces.h"

#include <fmt/format.h>

#include <optional>
#include <utility>

#include "base/prefix_end.h"
#include "base/user_text.h"
#include "workers_kv/errors.h"
#include "workers_kv/limits.h"

namespace holdfast::workers_kv {
namespace {

using etcdserverpb::RangeRequest;
using etcdserverpb::TxnRequest;
using etcdserverpb::TxnResponse;

constexpr absl::Duration kRefreshAfter = absl::Seconds(1);
constexpr absl::Duration kRefreshTimeout = absl::Seconds(1);
constexpr int64_t kKeysPerDeletion = 10'000;

// Returns nullopt if there is no such key.
Task<absl::StatusOr<std::optional<std::string>>> ReadRecord(Store& store, const std::string& key,
                                                            ReadConsistency consistency,
                                                            absl::Duration timeout) {
  const std::vector<RangeRequest> ranges(1, RangeOf(key));
  const absl::StatusOr<Records> records = co_await store.Read(ranges, consistency, timeout);
  if (!records.ok())
    co_return WithContext("reading " + base::EscapeForMessage(key), records.status());
  std::optional<std::string> value;
  if (records->ranges[0].kvs_size() > 0) value = records->ranges[0].kvs(0).value();
  co_return value;
}

absl::Status CheckTitle(const std::string& title) {
  if (!title.empty() && title.size() <= kTitleBytesMax) return absl::OkStatus();
  return BadRequest(fmt::format("a title must have 1 to {} bytes", kTitleBytesMax));
}

absl::Status TitleTaken() {
  return HttpError(400, "a namespace with this account ID and title already exists",
                   ApiCode::kTitleTaken);
}

RangeRequest AllNamespaces() {
  return RangeOf(std::string(kNamespacesPrefix), base::PrefixEnd(kNamespacesPrefix));
}

void DropFromCache(Store& store, const Namespace& space) {
  store.shared().namespaces.EraseIf([&](const Namespace& cached) { return cached.id == space.id; });
}

// Adds a compare that fails unless the namespace still has this title.
void RequireTitle(const Namespace& space, TxnRequest* txn) {
  etcdserverpb::Compare* const compare = txn->add_compare();
  compare->set_key(space.TitleKey());
  compare->set_target(etcdserverpb::Compare::VALUE);
  compare->set_value(space.id);
}

}  // namespace

Task<absl::StatusOr<Namespace>> ReadNamespace(Store& store, const std::string& name,
                                              ReadConsistency consistency, absl::Duration timeout) {
  if (!CheckTitle(name).ok()) co_return NoSuchNamespace(name);
  // A title may look like an id, such as the id that the namespace had at Cloudflare.
  for (bool by_title = !IsId(name);; by_title = true) {
    std::string id = name;
    if (by_title) {
      const std::string key = std::string(kTitlesPrefix) + name;
      const auto found = co_await ReadRecord(store, key, consistency, timeout);
      if (!found.ok()) co_return found.status();
      if (!found->has_value()) co_return NoSuchNamespace(name);
      id = **found;
    }
    const std::string key = std::string(kNamespacesPrefix) + id;
    const auto record = co_await ReadRecord(store, key, consistency, timeout);
    if (!record.ok()) co_return record.status();
    if (record->has_value()) {
      std::optional<Namespace> space = Namespace::Decode(id, **record);
      if (!space.has_value()) {
        co_return HttpError(500,
                            fmt::format("the record {} is malformed", base::EscapeForMessage(key)));
      }
      // The namespace was renamed between the two reads.
      if (by_title && space->title != name) co_return NoSuchNamespace(name);
      space->named_by_title = by_title;
      co_return *std::move(space);
    }
    if (by_title) co_return NoSuchNamespace(name);
  }
}

Task<absl::StatusOr<Namespace>> FindNamespace(Store& store, const std::string& name) {
  ResponseCache<Namespace>& cache = store.shared().namespaces;
  const std::string cache_key = store.identity() + name;
  const absl::Duration now = UptimeOf(*store.shared().runtime);
  auto hit = cache.Find(cache_key, now, kRefreshAfter);
  if (hit.has_value() && !hit->refresh) co_return std::move(hit->value);

  const absl::Duration timeout = hit.has_value() ? kRefreshTimeout : kCallTimeout;
  ReadConsistency consistency = ReadConsistency::AnyAge();
  absl::StatusOr<Namespace> space = co_await ReadNamespace(store, name, consistency, timeout);
  if (HasCode(space.status(), ApiCode::kNamespaceNotFound)) {
    // The namespace may have been created through another member a moment ago.
    consistency = ReadConsistency::Linearizable();
    space = co_await ReadNamespace(store, name, consistency, timeout);
  }
  const int status = HttpStatusOf(space.status());
  if (hit.has_value() && (status == 503 || status == 429)) space = std::move(hit->value);
  if (space.ok()) {
    cache.Put(cache_key, *space, UptimeOf(*store.shared().runtime));
  } else {
    cache.Erase(cache_key);
  }
  co_return space;
}

TxnRequest TransactionIn(const Namespace& space) {
  TxnRequest txn;
  space.named_by_title ? RequireTitle(space, &txn) : RequireExists(space.RecordKey(), true, &txn);
  return txn;
}

absl::Status ForgetNamespace(Store& store, const Namespace& space) {
  DropFromCache(store, space);
  return WithContext(
      "nothing was written, because it was renamed or deleted, or the store was replaced",
      NoSuchNamespace(space.title));
}

Task<absl::StatusOr<std::vector<Namespace>>> ListNamespaces(Store& store) {
  const RangeRequest range = AllNamespaces();
  const ReadConsistency consistency = ReadConsistency::Linearizable();
  const absl::StatusOr<Records> records = co_await store.Read(range, consistency);
  if (!records.ok()) co_return records.status();
  std::vector<Namespace> spaces;
  for (const mvccpb::KeyValue& record : records->ranges[0].kvs()) {
    const std::string_view id = std::string_view(record.key()).substr(kNamespacesPrefix.size());
    if (auto space = Namespace::Decode(id, record.value())) spaces.push_back(*std::move(space));
  }
  co_return spaces;
}

Task<absl::StatusOr<Namespace>> CreateNamespace(Store& store, const std::string& title,
                                                const std::string& prefix) {
  if (absl::Status status = CheckTitle(title); !status.ok()) co_return status;
  if (!prefix.empty() && (prefix.starts_with(kRootPrefix) || kRootPrefix.starts_with(prefix) ||
                          prefix.size() > kKeyBytesMax)) {
    co_return BadRequest(fmt::format("a prefix must have at most {} bytes and must not overlap {}",
                                     kKeyBytesMax, kRootPrefix));
  }
  RangeRequest count = AllNamespaces();
  count.set_count_only(true);
  const ReadConsistency consistency = ReadConsistency::AnyAge();
  const absl::StatusOr<Records> records = co_await store.Read(count, consistency);
  if (!records.ok()) co_return records.status();
  if (records->ranges[0].count() >= kNamespacesMax) {
    co_return BadRequest(fmt::format("there are already {} namespaces", kNamespacesMax));
  }

  Namespace space;
  space.id = RandomId();
  space.title = title;
  space.prefix = prefix.empty() ? Namespace::DefaultPrefix(space.id) : prefix;
  space.created = absl::ToUnixSeconds(store.shared().runtime->WallTime());
  TxnRequest txn;
  RequireExists(space.TitleKey(), false, &txn);
  AddPut(space.RecordKey(), space.Encode(), &txn);
  AddPut(space.TitleKey(), space.id, &txn);
  const absl::StatusOr<TxnResponse> response = co_await store.Write(txn);
  if (!response.ok()) co_return response.status();
  if (!response->succeeded()) co_return TitleTaken();
  co_return space;
}

Task<absl::StatusOr<Namespace>> RenameNamespace(Store& store, const Namespace& space,
                                                const std::string& title) {
  if (absl::Status status = CheckTitle(title); !status.ok()) co_return status;
  if (title == space.title) co_return space;
  Namespace renamed = space;
  renamed.title = title;
  TxnRequest txn;
  RequireTitle(space, &txn);
  RequireExists(renamed.TitleKey(), false, &txn);
  AddDelete(space.TitleKey(), "", &txn);
  AddPut(renamed.TitleKey(), space.id, &txn);
  AddPut(space.RecordKey(), renamed.Encode(), &txn);
  *txn.add_failure()->mutable_request_range() = RangeOf(renamed.TitleKey());
  const absl::StatusOr<TxnResponse> response = co_await store.Write(txn);
  DropFromCache(store, space);
  if (!response.ok()) co_return response.status();
  if (response->succeeded()) co_return renamed;
  if (response->responses(0).response_range().count() > 0) co_return TitleTaken();
  co_return HttpError(409, "the namespace was renamed or deleted meanwhile");
}

Task<absl::Status> DeleteNamespace(Store& store, const Namespace& space) {
  const std::string end = base::PrefixEnd(space.prefix);
  RangeRequest step = RangeOf(space.prefix, end);
  step.set_keys_only(true);
  step.set_limit(kKeysPerDeletion);
  const ReadConsistency consistency = ReadConsistency::Linearizable();
  std::vector<std::string> names(1, space.RecordKey());
  names.push_back(space.TitleKey());
  const auto interrupted = [&](const absl::Status& error) {
    if (error.ok() || step.key() == space.prefix) return error;
    return WithContext("the namespace is partly deleted, so repeat the request", error);
  };
  while (space.owns_prefix()) {
    const absl::StatusOr<Records> records = co_await store.Read(step, consistency);
    if (!records.ok()) co_return interrupted(records.status());
    if (!records->ranges[0].more()) break;
    if (!step.holdfast_uncounted()) {
      const absl::Status guarded =
          co_await store.CheckDeletionGuards(space.prefix, records->ranges[0].count());
      if (!guarded.ok()) co_return guarded;
      step.set_holdfast_uncounted(true);
    }
    const std::string next = records->ranges[0].kvs().rbegin()->key() + '\0';
    TxnRequest txn;
    AddDelete(step.key(), next, &txn);
    // This branch never runs. It ensures that a caller who may not delete the namespace itself is
    // denied before any key is deleted.
    for (const std::string& key : names) {
      txn.add_failure()->mutable_request_delete_range()->set_key(key);
    }
    const absl::StatusOr<TxnResponse> response = co_await store.Write(txn);
    if (!response.ok()) co_return interrupted(response.status());
    step.set_key(next);
  }

  TxnRequest txn;
  if (space.owns_prefix()) AddDelete(space.prefix, end, &txn);
  AddDelete(space.RecordKey(), "", &txn);
  // By now the title may belong to another namespace.
  TxnRequest* const title = txn.add_success()->mutable_request_txn();
  RequireTitle(space, title);
  AddDelete(space.TitleKey(), "", title);
  const absl::StatusOr<TxnResponse> response = co_await store.Write(txn);
  DropFromCache(store, space);
  co_return interrupted(response.status());
}

}  // namespace holdfast::workers_kv
