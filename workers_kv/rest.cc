#include "workers_kv/rest.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "base/percent.h"
#include "base/strings.h"
#include "workers_kv/form.h"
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
using RestResult = absl::StatusOr<HttpResponse>;

constexpr int64_t kNamespacesPerPageDefault = 20;
constexpr int64_t kNamespacesPerPageMax = 1000;
constexpr ReadConsistency kRestConsistency = {};  // Linearizable.

HttpResponse Success(std::string_view result, const Json& info = nullptr) {
  return JsonResponse(fmt::format(R"({{"success":true,"errors":[],"messages":[],"result":{}{}}})",
                                  result, info.is_null() ? "" : R"(,"result_info":)" + Dump(info)));
}

HttpResponse Failure(const absl::Status& error, const Json& result) {
  const Json entry = {{"code", ApiCodeOf(error)}, {"message", base::Message(error)}};
  HttpResponse response = JsonResponse(fmt::format(
      R"({{"success":false,"errors":[{}],"messages":[],"result":{}}})", Dump(entry), Dump(result)));
  response.status = HttpStatusOf(error);
  return response;
}

absl::Status NoRoute() {
  return HttpError(404,
                   "No route for that URI: Holdfast serves only "
                   "/client/v4/accounts/ACCOUNT/storage/kv/namespaces",
                   ApiCode::kNoRoute);
}

Json JsonOf(const Namespace& space) {
  return {{"id", space.id},
          {"title", space.title},
          {"supports_url_encoding", true},
          {"prefix", space.prefix}};
}

// Returns the members `title` and `prefix` of the body.
absl::StatusOr<Namespace> ParseNamespace(std::string_view body) {
  absl::StatusOr<Json> json = ParseJson(body, kSmallJsonBytesMax);
  if (!json.ok()) return json.status();
  const Json* const title = MemberOf(*json, "title");
  const Json* const prefix = MemberOf(*json, "prefix");
  if (title == nullptr || !title->is_string()) {
    return BadRequest(R"(the body must be an object whose "title" is a string)");
  }
  if (prefix != nullptr && (!prefix->is_string() || prefix->get<std::string>().empty())) {
    return BadRequest(R"("prefix" must be a string that is not empty)");
  }
  // Cloudflare keeps the data of such a namespace within a region. Here every member has all data.
  if (const Json* const region = MemberOf(*json, "jurisdiction");
      region != nullptr && !region->is_null()) {
    return BadRequest(
        R"("jurisdiction" is not supported: the data is wherever the cluster's members run)");
  }
  return Namespace{.id = "",
                   .title = WellFormed(title->get<std::string>()),
                   .prefix = prefix != nullptr ? WellFormed(prefix->get<std::string>()) : ""};
}

RestResult PageOfNamespaces(const HttpRequest& request, std::vector<Namespace> spaces) {
  const Number page = NumberInQuery(request, "page", 1, INT32_MAX);
  if (!page.ok()) return page.status();
  const Number size = NumberInQuery(request, "per_page", 1, kNamespacesPerPageMax);
  if (!size.ok()) return size.status();
  if (request.Query("order") == "title") std::ranges::sort(spaces, {}, &Namespace::title);
  if (request.Query("direction") == "desc") std::ranges::reverse(spaces);
  const int64_t per_page = size->value_or(kNamespacesPerPageDefault);
  const int64_t total = std::ssize(spaces);
  const int64_t end = page->value_or(1) * per_page;
  Json result = Json::array();
  for (int64_t i = end - per_page; i < std::min(end, total); ++i) {
    result.push_back(JsonOf(spaces[static_cast<size_t>(i)]));
  }
  return Success(Dump(result), {{"page", page->value_or(1)},
                                {"per_page", per_page},
                                {"count", result.size()},
                                {"total_count", total},
                                {"total_pages", (total + per_page - 1) / per_page}});
}

Task<RestResult> ServeNamespaces(Store& store, const HttpRequest& request) {
  if (IsRead(request)) {
    absl::StatusOr<std::vector<Namespace>> spaces = co_await ListNamespaces(store);
    if (!spaces.ok()) co_return spaces.status();
    co_return PageOfNamespaces(request, *std::move(spaces));
  }
  if (request.method != "POST") co_return WrongMethod(request, "GET or POST");
  const absl::StatusOr<Namespace> wanted = ParseNamespace(request.body);
  if (!wanted.ok()) co_return wanted.status();
  const absl::StatusOr<Namespace> space =
      co_await CreateNamespace(store, wanted->title, wanted->prefix);
  if (!space.ok()) co_return space.status();
  co_return Success(Dump(JsonOf(*space)));
}

Task<RestResult> ServeNamespace(Store& store, const std::string& name, const HttpRequest& request) {
  absl::StatusOr<Namespace> wanted = Namespace();
  if (request.method == "PUT") wanted = ParseNamespace(request.body);
  if (!wanted.ok()) co_return wanted.status();
  absl::StatusOr<Namespace> space =
      co_await ReadNamespace(store, name, kRestConsistency, kCallTimeout);
  if (!space.ok()) co_return space.status();
  if (request.method == "DELETE") {
    const absl::Status status = co_await DeleteNamespace(store, *space);
    if (!status.ok()) co_return status;
    co_return Success("{}");
  }
  if (request.method == "PUT") {
    if (!wanted->prefix.empty() && wanted->prefix != space->prefix) {
      co_return BadRequest("the prefix of a namespace cannot be changed");
    }
    const Namespace before = *space;
    space = co_await RenameNamespace(store, before, wanted->title);
    if (!space.ok()) co_return space.status();
  } else if (!IsRead(request)) {
    co_return WrongMethod(request, "GET, PUT or DELETE");
  }
  co_return Success(Dump(JsonOf(*space)));
}

Task<RestResult> RestGet(Store& store, const Namespace& space, const std::string& key,
                         bool with_value) {
  absl::StatusOr<GetResult> found = co_await Get(store, space, key, kRestConsistency, with_value);
  if (!found.ok()) co_return found.status();
  std::optional<Pair>& pair = found->pair;
  HttpResponse response = !pair        ? RestError(NoSuchKey())
                          : with_value ? ValueResponse(std::move(pair->value))
                                       : Success(MetadataAsJson(pair->metadata));
  if (pair && pair->expires != 0) {
    response.headers.emplace_back("Expiration", std::to_string(pair->expires));
  }
  AddCacheStatus(found->cache_status, &response);
  co_return response;
}

absl::Status TakeValue(HttpRequest* request, Pair* pair) {
  if (absl::Status status = pair->SetExpiry(*request); !status.ok()) return status;
  std::string body = std::move(request->body);
  const std::string_view type = request->Header("Content-Type");
  if (IsForm(type)) return ParseForm(type, body, pair);
  pair->value = std::move(body);
  return absl::OkStatus();
}

Task<RestResult> ServeValue(Store& store, const Namespace& space, const std::string& key,
                            HttpRequest& request) {
  if (IsRead(request)) co_return co_await RestGet(store, space, key, /*with_value=*/true);
  WriteResult written;
  if (request.method == "DELETE") {
    const std::vector<std::string> keys(1, key);
    written = co_await Delete(store, space, keys);
  } else if (request.method == "PUT") {
    std::vector<Pair> pairs(1);
    pairs[0].key = key;
    written.status = TakeValue(&request, &pairs[0]);
    if (written.status.ok()) written = co_await Put(store, space, pairs);
  } else {
    written.status = WrongMethod(request, "GET, PUT or DELETE");
  }
  if (!written.status.ok()) co_return written.status;
  co_return Success("{}");
}

// wrangler looks only at the status, so a partial result must be an error.
HttpResponse BulkResponse(const std::vector<std::string>& keys, const WriteResult& written) {
  const std::vector<std::string> rest(keys.begin() + static_cast<std::ptrdiff_t>(written.count),
                                      keys.end());
  const Json result = {{"successful_key_count", written.count}, {"unsuccessful_keys", rest}};
  if (written.status.ok()) return Success(Dump(result));
  const std::string done = fmt::format("stopped after {} of {} keys", written.count, keys.size());
  return Failure(WithContext(done, written.status), result);
}

absl::StatusOr<Json> TakeJson(HttpRequest* request) {
  return ParseJson(std::exchange(request->body, {}), kBulkBytesMax);
}

absl::StatusOr<std::vector<Pair>> TakePairs(HttpRequest* request) {
  absl::StatusOr<Json> json = TakeJson(request);
  if (!json.ok()) return json.status();
  return ParsePairs(*json);
}

absl::StatusOr<std::vector<std::string>> TakeKeys(HttpRequest* request) {
  absl::StatusOr<Json> json = TakeJson(request);
  if (!json.ok()) return json.status();
  return ParseKeys(*json, kBulkKeysMax);
}

Task<RestResult> ServeBulk(Store& store, const Namespace& space, std::string_view action,
                           HttpRequest& request) {
  if (action.empty() && request.method == "PUT") {
    absl::StatusOr<std::vector<Pair>> pairs = TakePairs(&request);
    if (!pairs.ok()) co_return pairs.status();
    std::vector<std::string> keys;
    for (const Pair& pair : *pairs) keys.push_back(pair.key);
    const WriteResult written = co_await Put(store, space, *pairs, /*is_bulk=*/true);
    co_return BulkResponse(keys, written);
  }
  if (action.empty() && request.method != "DELETE") co_return WrongMethod(request, "PUT or DELETE");
  if (!action.empty() && action != "get" && action != "delete") co_return NoRoute();
  if (!action.empty() && request.method != "POST") co_return WrongMethod(request, "POST");
  if (action == "get") {
    const absl::StatusOr<BulkGet> wanted = BulkGet::Parse(request.body);
    if (!wanted.ok()) co_return wanted.status();
    const absl::StatusOr<BulkValues> values =
        co_await GetMany(store, space, *wanted, kRestConsistency);
    if (!values.ok()) co_return values.status();
    HttpResponse response = Success(R"({"values":)" + values->json + '}');
    AddCacheStatus(values->cache_status, &response);
    co_return response;
  }
  const absl::StatusOr<std::vector<std::string>> keys = TakeKeys(&request);
  if (!keys.ok()) co_return keys.status();
  const WriteResult written = co_await Delete(store, space, *keys);
  co_return BulkResponse(*keys, written);
}

Task<RestResult> RestList(Store& store, const Namespace& space, const HttpRequest& request) {
  const absl::StatusOr<ListPage> page =
      co_await List(store, space, request, "limit", kRestConsistency);
  if (!page.ok()) co_return page.status();
  Json info;
  info["count"] = page->keys.size();
  info["cursor"] = page->cursor;
  HttpResponse response = Success(page->KeysAsJson(/*quotes_metadata=*/false), info);
  AddCacheStatus(page->cache_status, &response);
  co_return response;
}

// Returns what follows "accounts/ACCOUNT/storage/kv/namespaces/".
std::optional<std::string_view> PathInNamespaces(std::string_view path) {
  path.remove_prefix(kRestPath.size());
  const bool matches = TakeSegment(&path) == "accounts" && !TakeSegment(&path).empty() &&
                       TakeSegment(&path) == "storage" && TakeSegment(&path) == "kv" &&
                       TakeSegment(&path) == "namespaces";
  return matches ? std::optional(path) : std::nullopt;
}

Task<RestResult> RouteRest(Store& store, HttpRequest& request) {
  std::optional<std::string_view> path = PathInNamespaces(request.raw_path);
  if (!path.has_value()) co_return NoRoute();
  const std::string name = base::PercentDecoded(TakeSegment(&*path));
  absl::StatusOr<Namespace> space = Namespace();
  if (!path->empty()) space = co_await FindNamespace(store, name);
  if (!space.ok()) co_return space.status();
  const absl::Status moved = co_await store.LeaveNetworkThreadFor(request.body.size());
  if (!moved.ok()) co_return moved;
  if (name.empty()) co_return co_await ServeNamespaces(store, request);
  if (path->empty()) {
    // Clients normalize ID/values/.. to ID/, and a script with an empty variable produces the same
    // path.
    if (request.raw_path.ends_with('/')) co_return BadRequest("the path ends with a slash");
    co_return co_await ServeNamespace(store, name, request);
  }

  store.UseNamespace(*space);
  const std::string_view kind = TakeSegment(&*path);
  if (kind == "bulk") co_return co_await ServeBulk(store, *space, *path, request);
  const bool lists = kind == "keys" && path->empty();
  if (!lists && kind != "values" && kind != "metadata") co_return NoRoute();
  if (kind != "values" && !IsRead(request)) co_return WrongMethod(request, "GET");
  if (lists) co_return co_await RestList(store, *space, request);
  const std::string key = base::PercentDecoded(*path);
  if (absl::Status status = CheckKey(key); !status.ok()) co_return status;
  if (kind == "values") co_return co_await ServeValue(store, *space, key, request);
  co_return co_await RestGet(store, *space, key, /*with_value=*/false);
}

}  // namespace

Task<HttpResponse> ServeRest(Store& store, HttpRequest& request) {
  RestResult response = co_await RouteRest(store, request);
  co_return response.ok() ? *std::move(response) : RestError(response.status());
}

HttpResponse RestError(const absl::Status& error) { return Failure(error, nullptr); }

}  // namespace holdfast::workers_kv
