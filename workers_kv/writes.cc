#include "workers_kv/writes.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/crc32c.h"
#include "base/prefix_end.h"
#include "base/user_text.h"
#include "protocol/key_attributes.h"
#include "workers_kv/errors.h"
#include "workers_kv/limits.h"
#include "workers_kv/namespaces.h"

namespace holdfast::workers_kv {
namespace {

using etcdserverpb::PutRequest;
using etcdserverpb::TxnRequest;
using etcdserverpb::TxnResponse;

// A key takes two operations, and a transaction may have 128 by default.
constexpr size_t kKeysPerBatch = 50;
// A client computes `expiration` a moment before the request arrives.
constexpr int64_t kExpirationSlackSeconds = 2;

bool NeedsParts(const Namespace& space, const Pair& pair) {
  return space.owns_prefix() &&
         (pair.value.size() > kPartBytes || Manifest::LooksLikeOne(pair.value));
}

absl::Status CheckPair(const Namespace& space, const Pair& pair, int64_t now, bool is_bulk) {
  const size_t limit = space.owns_prefix() ? kValueBytesMax : kPartBytes;
  if (pair.value.size() > limit) {
    return HttpError(
        413, fmt::format("Value length of {} exceeds limit of {}{}.", pair.value.size(), limit,
                         space.owns_prefix() ? "" : " for a namespace with a prefix"));
  }
  const int64_t earliest =
      is_bulk ? now - kImportDelaySecondsMax : now + kTtlSecondsMin - kExpirationSlackSeconds;
  if (pair.expires == 0 || pair.expires >= earliest) return absl::OkStatus();
  if (pair.expires <= now) {
    return BadRequest(
        fmt::format("Invalid expiration of {}. Please specify integer greater than the current "
                    "number of seconds since the UNIX epoch, {}.",
                    pair.expires, now));
  }
  return BadRequest(fmt::format(
      "Invalid expiration of {}. Expiration times must be at least {} seconds in the future.",
      pair.expires, kTtlSecondsMin));
}

void SetAttributes(const Pair& pair, PutRequest* put) {
  put->set_holdfast_ttl(pair.ttl);
  put->set_holdfast_expires(pair.expires);
  put->set_holdfast_metadata(pair.metadata);
  if (protocol::HasAttributes(*put)) protocol::RequireAttributes(put);
}

void DeleteParts(const Namespace& space, const std::string& key, TxnRequest* txn) {
  if (!space.owns_prefix()) return;
  const std::string prefix = protocol::PartsPrefixOf(space.StoreKey(key));
  AddDelete(prefix, prefix + '\xff', txn);
}

Task<absl::Status> Commit(Store& store, const Namespace& space, const TxnRequest& txn) {
  const absl::StatusOr<TxnResponse> response = co_await store.Write(txn);
  if (!response.ok()) co_return response.status();
  co_return response->succeeded() ? absl::OkStatus() : ForgetNamespace(store, space);
}

// Makes the uploaded parts the key's value, and deletes all its other parts.
TxnRequest CommitOfParts(const Namespace& space, const Pair& pair, const Manifest& manifest) {
  const Upload upload = {space.StoreKey(pair.key), manifest.upload};
  TxnRequest txn = TransactionIn(space);
  SetAttributes(pair, AddPut(upload.key, manifest.Encode(), &txn));
  for (size_t part = 0; part < manifest.parts(); ++part)
    RequireExists(upload.PartKey(part), true, &txn);
  const std::string all = protocol::PartsPrefixOf(upload.key);
  const std::string own = upload.PartsPrefix();
  AddDelete(all, own, &txn);
  AddDelete(base::PrefixEnd(own), all + '\xff', &txn);
  etcdserverpb::RangeRequest* const current = txn.add_failure()->mutable_request_range();
  current->set_key(space.StoreKey(pair.key));
  current->set_keys_only(true);
  etcdserverpb::DeleteRangeRequest* const unused =
      txn.add_failure()->mutable_request_delete_range();
  unused->set_key(own);
  unused->set_range_end(base::PrefixEnd(own));
  return txn;
}

// Returns `error`. If a limit has rejected the upload, its parts must not keep the prefix full.
Task<absl::Status> AbandonUpload(Store& store, const Upload& upload, absl::Status error) {
  if (HttpStatusOf(error) != 400 && HttpStatusOf(error) != 413) co_return error;
  TxnRequest txn;
  AddDelete(upload.PartsPrefix(), base::PrefixEnd(upload.PartsPrefix()), &txn);
  const absl::StatusOr<TxnResponse> deleted = co_await store.Write(txn);
  deleted.IgnoreError();  // The leader deletes them later.
  co_return error;
}

Task<absl::Status> PutInParts(Store& store, const Namespace& space, const Pair& pair) {
  if (absl::Status status = co_await store.LeaveNetworkThreadFor(pair.value.size()); !status.ok()) {
    co_return status;
  }
  Manifest manifest;
  manifest.upload = RandomId();
  manifest.bytes = pair.value.size();
  manifest.crc32c = base::Crc32c(pair.value);
  const Upload upload = {space.StoreKey(pair.key), manifest.upload};
  int64_t first_revision = 0;
  for (size_t part = 0; part < manifest.parts(); ++part) {
    TxnRequest txn = TransactionIn(space);
    PutRequest* const put =
        AddPut(upload.PartKey(part), pair.value.substr(part * kPartBytes, kPartBytes), &txn);
    if (pair.ttl != 0 || pair.expires != 0) {
      put->set_holdfast_expires(protocol::kPartExpires);
      protocol::RequireAttributes(put);
    }
    const absl::StatusOr<TxnResponse> written = co_await store.Write(txn);
    if (!written.ok()) co_return co_await AbandonUpload(store, upload, written.status());
    if (!written->succeeded()) co_return ForgetNamespace(store, space);
    if (part == 0) first_revision = written->header().revision();
  }
  const TxnRequest txn = CommitOfParts(space, pair, manifest);
  const absl::StatusOr<TxnResponse> response = co_await store.Write(txn);
  if (!response.ok()) co_return co_await AbandonUpload(store, upload, response.status());
  if (response->succeeded()) co_return absl::OkStatus();
  // If the key was written during the upload, this write counts as having come just before that one
  // (Workers KV C3).
  const etcdserverpb::RangeResponse& current = response->responses(0).response_range();
  if (current.kvs_size() > 0 && current.kvs(0).mod_revision() > first_revision) {
    co_return absl::OkStatus();
  }
  co_return HttpError(409,
                      "the write was not done (the key or its namespace was deleted meanwhile)");
}

}  // namespace

Task<WriteResult> Put(Store& store, const Namespace& space, std::vector<Pair>& pairs,
                      bool is_bulk) {
  WriteResult written;
  int64_t now = 0;
  if (std::ranges::any_of(pairs, [](const Pair& pair) { return pair.expires != 0; })) {
    const ExpiryClock::Reading time = co_await store.Now(/*may_wait=*/true);
    now = time.earliest;
  }
  for (const Pair& pair : pairs) {
    written.status = CheckPair(space, pair, now, is_bulk);
    if (written.status.ok()) continue;
    if (pairs.size() > 1) {
      written.status =
          WithContext(fmt::format("key '{}'", base::EscapeForMessage(pair.key)), written.status);
    }
    co_return written;
  }

  while (written.count < pairs.size()) {
    size_t end = written.count;
    TxnRequest txn = TransactionIn(space);
    for (size_t bytes = 0; end < std::min(pairs.size(), written.count + kKeysPerBatch); ++end) {
      Pair& pair = pairs[end];
      bytes += pair.value.size();
      if (bytes > kPartBytes || NeedsParts(space, pair)) break;
      SetAttributes(pair, AddPut(space.StoreKey(pair.key), std::move(pair.value), &txn));
      DeleteParts(space, pair.key, &txn);
    }
    if (end > written.count) {
      written.status = co_await Commit(store, space, txn);
    } else {
      written.status = co_await PutInParts(store, space, pairs[end]);
      ++end;
    }
    if (!written.status.ok()) break;
    written.count = end;
  }
  co_return written;
}

Task<WriteResult> Delete(Store& store, const Namespace& space,
                         const std::vector<std::string>& keys) {
  WriteResult written;
  if (keys.size() > kKeysPerBatch)
    written.status = co_await store.CheckDeletionGuards(space.prefix, std::ssize(keys));
  while (written.status.ok() && written.count < keys.size()) {
    const size_t end = std::min(keys.size(), written.count + kKeysPerBatch);
    TxnRequest txn = TransactionIn(space);
    for (size_t i = written.count; i < end; ++i) {
      AddDelete(space.StoreKey(keys[i]), "", &txn);
      DeleteParts(space, keys[i], &txn);
    }
    written.status = co_await Commit(store, space, txn);
    if (!written.status.ok()) break;
    written.count = end;
  }
  co_return written;
}

}  // namespace holdfast::workers_kv
