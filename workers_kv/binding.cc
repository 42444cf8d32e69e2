#include "workers_kv/binding.h"

#include <fmt/format.h>

#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/percent.h"
#include "base/strings.h"
#include "workers_kv/limits.h"
#include "workers_kv/namespaces.h"
#include "workers_kv/reads.h"
#include "workers_kv/responses.h"
#include "workers_kv/route.h"
#include "workers_kv/writes.h"

namespace holdfast::workers_kv {
namespace {

using server::HttpRequest;
using server::HttpResponse;
using BindingResult = absl::StatusOr<HttpResponse>;

constexpr size_t kReasonBytesMax = 400;

struct BindingTarget {
  std::string namespace_name;
  std::string path;  // The part after the namespace, still percent-encoded.
  std::string metadata;
  bool from_worker = false;
};

// Miniflare posts to the namespace, and puts the Worker's request into headers.
absl::StatusOr<BindingTarget> TargetOf(HttpRequest* request) {
  BindingTarget target;
  target.metadata = request->Header("CF-KV-Metadata");
  std::string_view path = request->raw_path;
  if (KvProtocolOf(*request) == KvProtocol::kWorkerd) {
    target.namespace_name = request->Header(kNamespaceHeader);
    target.path = path.substr(1);
    target.from_worker = true;
    return target;
  }
  path.remove_prefix(kPlainPath.size());
  target.namespace_name = base::PercentDecoded(TakeSegment(&path));
  target.path = path;
  if (request->HasQuery("MF-Binding")) return BadRequest("Miniflare's RPC is not supported");
  const std::string_view url = request->Header("MF-URL");
  if (url.empty()) return target;
  HttpRequest inner;
  if (!server::ParseTarget(url, &inner)) return BadRequest("MF-URL is not a URL");
  request->query = std::move(inner.query);
  target.path = inner.raw_path.substr(1);
  target.metadata = request->Header("MF-Header-CF-KV-Metadata");
  target.from_worker = true;
  return target;
}

ReadConsistency ConsistencyOf(std::optional<int64_t> cache_ttl) {
  return {absl::Seconds(cache_ttl.value_or(kCacheTtlSecondsDefault))};
}

Task<BindingResult> BindingGet(Store& store, const Namespace& space, const std::string& key,
                               const HttpRequest& request) {
  const Number cache_ttl = NumberInQuery(request, "cache_ttl", kCacheTtlSecondsMin, INT32_MAX);
  if (!cache_ttl.ok()) co_return cache_ttl.status();
  const ReadConsistency consistency = ConsistencyOf(*cache_ttl);
  absl::StatusOr<GetResult> found =
      co_await Get(store, space, key, consistency, /*with_value=*/true);
  if (!found.ok()) co_return found.status();
  std::optional<Pair>& pair = found->pair;
  HttpResponse response = pair ? ValueResponse(std::move(pair->value)) : BindingError(NoSuchKey());
  AddCacheStatus(found->cache_status, &response);
  if (pair && !pair->metadata.empty()) {
    response.headers.emplace_back("CF-KV-Metadata", AsAscii(MetadataAsJson(pair->metadata)));
  }
  if (pair && pair->expires != 0) {
    response.headers.emplace_back("CF-Expiration", std::to_string(pair->expires));
  }
  co_return response;
}

Task<BindingResult> BindingList(Store& store, const Namespace& space, const HttpRequest& request) {
  if (request.HasQuery("limit")) co_return BadRequest("limit is unknown: use key_count_limit");
  const ReadConsistency consistency = ConsistencyOf(std::nullopt);
  absl::StatusOr<ListPage> page =
      co_await List(store, space, request, "key_count_limit", consistency);
  if (!page.ok()) co_return page.status();
  const std::string cursor = page->cursor.empty() ? "" : R"("cursor":)" + Dump(page->cursor) + ',';
  // workerd parses the metadata of a list once more.
  HttpResponse response =
      JsonResponse(fmt::format(R"({{"list_complete":{},{}"keys":{}}})", page->cursor.empty(),
                               cursor, page->KeysAsJson(/*quotes_metadata=*/true)));
  AddCacheStatus(page->cache_status, &response);
  co_return response;
}

Task<BindingResult> BindingBulkGet(Store& store, const Namespace& space,
                                   const HttpRequest& request) {
  if (absl::Status status = co_await store.LeaveNetworkThreadFor(request.body.size());
      !status.ok()) {
    co_return status;
  }
  const absl::StatusOr<BulkGet> wanted = BulkGet::Parse(request.body);
  if (!wanted.ok()) co_return wanted.status();
  const ReadConsistency consistency = ConsistencyOf(wanted->cache_ttl);
  absl::StatusOr<BulkValues> values = co_await GetMany(store, space, *wanted, consistency);
  if (!values.ok()) co_return values.status();
  HttpResponse response = JsonResponse(std::move(values->json));
  AddCacheStatus(values->cache_status, &response);
  co_return response;
}

Task<BindingResult> ServeTarget(Store& store, const BindingTarget& target, HttpRequest& request) {
  const absl::StatusOr<Namespace> space = co_await FindNamespace(store, target.namespace_name);
  if (!space.ok()) co_return space.status();
  store.UseNamespace(*space);
  if (target.path.empty() && IsRead(request))
    co_return co_await BindingList(store, *space, request);
  if (target.path == "bulk/get" && request.method == "POST") {
    co_return co_await BindingBulkGet(store, *space, request);
  }
  const std::string key = base::PercentDecoded(target.path);
  absl::Status status = CheckKey(key);
  if (!status.ok()) co_return status;
  if (IsRead(request)) co_return co_await BindingGet(store, *space, key, request);

  WriteResult written;
  if (request.method == "DELETE") {
    const std::vector<std::string> keys(1, key);
    written = co_await Delete(store, *space, keys);
  } else if (request.method == "PUT") {
    std::vector<Pair> pairs(1);
    pairs[0].key = key;
    pairs[0].value = std::move(request.body);
    status = pairs[0].SetExpiry(request);
    if (!target.metadata.empty()) status.Update(pairs[0].SetMetadata(target.metadata));
    if (!status.ok()) co_return status;
    written = co_await Put(store, *space, pairs);
  } else {
    written.status = WrongMethod(request, "GET, PUT or DELETE");
  }
  if (!written.status.ok()) co_return written.status;
  co_return HttpResponse();
}

}  // namespace

Task<HttpResponse> ServeBinding(Store& store, HttpRequest& request) {
  const absl::StatusOr<BindingTarget> target = TargetOf(&request);
  if (!target.ok()) co_return BindingError(target.status());
  BindingResult response = co_await ServeTarget(store, *target, request);
  if (response.ok()) co_return *std::move(response);
  HttpResponse error = BindingError(response.status());
  // A Worker treats a 404 as a missing key, so a misspelled namespace would look like an empty one.
  if (target->from_worker && error.status == 404) error.status = 400;
  co_return error;
}

HttpResponse BindingError(const absl::Status& error) {
  HttpResponse response = server::PlainError(HttpStatusOf(error), base::Message(error));
  // The exception in the Worker shows the reason phrase. workerd never reads the body.
  response.reason = base::Printable(base::Message(error), kReasonBytesMax);
  // Programs decide whether to retry by matching text such as "429 Too Many Requests".
  if (response.status == 429 || response.status == 500 || response.status == 503)
    response.reason = fmt::format("{}: {}", server::ReasonPhrase(response.status), response.reason);
  return response;
}

}  // namespace holdfast::workers_kv
