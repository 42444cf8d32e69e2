#include "workers_kv/errors.h"

#include <fmt/format.h>

#include <string>

#include "absl/strings/cord.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "protocol/reasons.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::workers_kv {
namespace {

constexpr char kHttpStatusPayload[] = "http-status";
constexpr char kApiCodePayload[] = "api-code";
constexpr int kOwnCodesBegin = 90000;

int NumberIn(const absl::Status& error, const char* payload, int otherwise) {
  const auto text = error.GetPayload(payload);
  int number = 0;
  return text.has_value() && absl::SimpleAtoi(std::string(*text), &number) ? number : otherwise;
}

}  // namespace

absl::Status HttpError(int http_status, std::string_view message, ApiCode code) {
  absl::Status error = absl::UnknownError(base::ToAbsl(message));
  error.SetPayload(kHttpStatusPayload, absl::Cord(std::to_string(http_status)));
  if (code != ApiCode::kNone) {
    error.SetPayload(kApiCodePayload, absl::Cord(std::to_string(static_cast<int>(code))));
  }
  return error;
}

absl::Status NoSuchKey() { return HttpError(404, "key not found", ApiCode::kKeyNotFound); }

absl::Status NoSuchNamespace(std::string_view name) {
  return HttpError(404, fmt::format("namespace not found: '{}'", base::EscapeForMessage(name)),
                   ApiCode::kNamespaceNotFound);
}

absl::Status TooBusy() {
  return HttpError(429, "too many large requests are in progress: try again");
}

absl::Status WithContext(std::string_view context, const absl::Status& error) {
  return HttpError(HttpStatusOf(error), fmt::format("{}: {}", context, base::Message(error)),
                   static_cast<ApiCode>(NumberIn(error, kApiCodePayload, 0)));
}

absl::Status FromStoreError(const absl::Status& error, bool is_write) {
  using enum protocol::Reason;
  const std::string_view why = base::Message(error);
  if (absl::IsUnauthenticated(error) || error == server::ErrUserEmpty() ||
      error == server::ErrAuthFailed() || error == server::ErrAuthOldRevision()) {
    return HttpError(401, fmt::format("Unable to authenticate request ({})", why),
                     ApiCode::kUnauthenticated);
  }
  if (absl::IsPermissionDenied(error)) {
    return HttpError(403, fmt::format("Authentication error ({})", why),
                     ApiCode::kPermissionDenied);
  }
  if (error == server::ErrNoSpace()) return HttpError(507, why);
  if (HasReason(why, kPrefixGuard) || HasReason(why, kSchema)) return BadRequest(why);
  if (error == server::ErrRequestTooLarge() || HasReason(why, kPrefixLimit) ||
      HasReason(why, kResponseTooLarge) || HasReason(why, kDeletionTooLarge) ||
      (absl::IsResourceExhausted(error) &&
       absl::StrContains(error.message(), "message larger than max"))) {
    return HttpError(413, why);
  }
  if (absl::IsResourceExhausted(error)) return HttpError(429, why);
  if (absl::IsInvalidArgument(error)) return BadRequest(why);
  if (!is_write) return HttpError(503, fmt::format("the store cannot be read ({})", why));
  // Clients retry a 503, but the rejection of a write to a staged prefix is permanent.
  if (absl::IsFailedPrecondition(error) && HasReason(why, kStagedPrefix)) return BadRequest(why);
  if (absl::IsFailedPrecondition(error) || error == server::ErrNoLeader() ||
      HasReason(why, kNotSent)) {
    return HttpError(503, fmt::format("the write was not done ({})", why));
  }
  return HttpError(504, fmt::format("outcome unknown, writing again is safe ({})", why));
}

int HttpStatusOf(const absl::Status& error) {
  return error.ok() ? 200 : NumberIn(error, kHttpStatusPayload, 500);
}

int ApiCodeOf(const absl::Status& error) {
  return NumberIn(error, kApiCodePayload, kOwnCodesBegin + HttpStatusOf(error));
}

bool HasCode(const absl::Status& error, ApiCode code) {
  return ApiCodeOf(error) == static_cast<int>(code);
}

}  // namespace holdfast::workers_kv
