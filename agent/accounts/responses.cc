#include "agent/accounts/responses.h"

#include <utility>

#include "base/strings.h"
#include "holdfast/error.h"

namespace holdfast::agent {
namespace {

int HttpStatusOfFailure(const absl::Status& status) {
  if (MaybeCommitted(status)) return 504;
  switch (status.code()) {
    case absl::StatusCode::kInvalidArgument:
      return 400;
    case absl::StatusCode::kNotFound:
      return 404;
    case absl::StatusCode::kAlreadyExists:
      return 409;
    case absl::StatusCode::kFailedPrecondition:
      return 412;
    case absl::StatusCode::kUnavailable:
    case absl::StatusCode::kDeadlineExceeded:
    case absl::StatusCode::kResourceExhausted:
    case absl::StatusCode::kAborted:
    case absl::StatusCode::kCancelled:
      return 503;
    default:
      return 500;
  }
}

}  // namespace

server::HttpResponse AccountsResponse(int status, const nlohmann::json& body,
                                      server::HttpHeaders headers) {
  headers.emplace_back("Cache-Control", "no-store");
  return {.status = status,
          .content_type = "application/json",
          .body = body.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) + "\n",
          .headers = std::move(headers)};
}

server::HttpResponse AccountsError(int status, std::string_view text, server::HttpHeaders headers) {
  return AccountsResponse(status, {{"error", text}}, std::move(headers));
}

server::HttpResponse CredentialRefusal() {
  return AccountsError(401, "the credentials are missing or not valid",
                       {{"WWW-Authenticate", R"(Basic realm="login", charset="UTF-8")"}});
}

server::HttpResponse AccountsFailure(const absl::Status& status) {
  if (absl::IsUnauthenticated(status)) return CredentialRefusal();
  return AccountsResponse(
      HttpStatusOfFailure(status),
      {{"error", base::Message(status)}, {"code", absl::StatusCodeToString(status.code())}});
}

nlohmann::json IdentityAsJson(const holdfast::Identity& who) {
  const absl::Duration age = absl::Ceil(who.fresh.MaxAge(), absl::Milliseconds(1));
  return {
      {"user", who.name},
      {"scopes", who.scopes},
      {"withheld_scopes", who.withheld_scopes},
      {"fields", who.fields},
      {"age_ms", age != absl::InfiniteDuration() ? nlohmann::json(absl::ToInt64Milliseconds(age))
                                                 : nlohmann::json()},
      {"proof", ToString(who.fresh.proof())}};
}

}  // namespace holdfast::agent
