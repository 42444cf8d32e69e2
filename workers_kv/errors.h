// Errors of the Workers KV interface. Each is an absl::Status whose payload carries an HTTP status,
// and optionally one of Cloudflare's error codes.
#pragma once

#include <string_view>

#include "absl/status/status.h"

namespace holdfast::workers_kv {

// Cloudflare's codes for the errors that its clients recognize.
enum class ApiCode {
  kNone = 0,
  kNoRoute = 7003,
  kPermissionDenied = 10000,
  kUnauthenticated = 10001,
  kKeyNotFound = 10009,
  kNamespaceNotFound = 10013,
  kTitleTaken = 10014,
};

// The absl code of the result is always Unknown, so examine it with HttpStatusOf or HasCode.
absl::Status HttpError(int http_status, std::string_view message, ApiCode code = ApiCode::kNone);
inline absl::Status BadRequest(std::string_view message) { return HttpError(400, message); }
// Both of these are a 404. `name` is the id or title that was looked up.
absl::Status NoSuchKey();
absl::Status NoSuchNamespace(std::string_view name);
// Returns the 429 for a request that finds no memory, or no space in the queue for large bodies.
absl::Status TooBusy();
// Returns the same error with `context` in front of its message.
absl::Status WithContext(std::string_view context, const absl::Status& error);

// Converts an error of the etcd API into an HTTP error. It reports a write as "not done" only if
// that is certain. If the outcome of a write is unknown, the result is a 504.
absl::Status FromStoreError(const absl::Status& error, bool is_write);

// Returns 200 for OK, and 500 for an error that carries no HTTP status.
int HttpStatusOf(const absl::Status& error);
// Returns Cloudflare's code for the error, or else 90000 plus the HTTP status.
int ApiCodeOf(const absl::Status& error);
bool HasCode(const absl::Status& error, ApiCode code);

}  // namespace holdfast::workers_kv
