// Helpers for the HTTP responses of both Workers KV protocols: that of the KV binding, which
// Workers use, and Cloudflare's REST API.
#pragma once

#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "wire/http/http_message.h"
#include "workers_kv/errors.h"
#include "workers_kv/store.h"

namespace holdfast::workers_kv {

inline server::HttpResponse JsonResponse(std::string json) {
  return {.content_type = "application/json", .body = std::move(json)};
}

// Returns a value as an attachment, so that a browser saves it and never displays or runs it.
inline server::HttpResponse ValueResponse(std::string value) {
  return {.content_type = "application/octet-stream",
          .body = std::move(value),
          .headers = {{"Content-Disposition", "attachment"}}};
}

inline void AddCacheStatus(CacheStatus status, server::HttpResponse* response) {
  response->headers.emplace_back("CF-Cache-Status", ToString(status));
}

// Returns a 405. `allowed` lists the valid methods for its message.
inline absl::Status WrongMethod(const server::HttpRequest& request, std::string_view allowed) {
  return HttpError(405, request.method + " is not allowed here: use " + std::string(allowed));
}

inline bool IsRead(const server::HttpRequest& request) {
  return request.method == "GET" || request.method == "HEAD";
}

}  // namespace holdfast::workers_kv
