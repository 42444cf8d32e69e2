// Errors of the Workers KV interface: an absl::Status that carries its HTTP status.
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

absl::Status HttpError(int http_status, std::string_view message, ApiCode code = ApiCode::kNone);
inline absl::Status BadRequest(std::string_view message) { return HttpError(400, message); }
absl::Status NoSuchKey();
absl::Status NoSuchNamespace(std::string_view name);
absl::Status TooBusy();
// The same error, with `context` in front of its message.
absl::Status InContext(std::string_view context, const absl::Status& error);

// An error of the store in these terms. A write is called "not done" only if that is certain.
absl::Status FromStoreError(const absl::Status& error, bool is_write);

int HttpStatusOf(const absl::Status& error);
// Cloudflare's code, or else 90000 plus the HTTP status.
int ApiCodeOf(const absl::Status& error);
bool HasCode(const absl::Status& error, ApiCode code);

}  // namespace holdfast::workers_kv
