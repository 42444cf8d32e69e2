#include "protocol/recovery_request.h"

#include <fmt/format.h>

#include <sstream>

#include "base/crc32c.h"
#include "base/password.h"
#include "base/user_text.h"

namespace holdfast::protocol {
namespace {

constexpr std::string_view kRecoveryRequestMagic = "holdfast-recover-root-1";

}  // namespace

// The request is one line, so that it can be copied and pasted. Its checksum prevents a hash that
// was altered in transit from becoming root's.
std::string RecoveryRequest::ToText() const {
  const std::string words = fmt::format("{} {:x} {} {} {}", kRecoveryRequestMagic, cluster_id,
                                        auth_revision, made_unix_s, password_hash);
  return fmt::format("{} {:08x}\n", words, base::Crc32c(words));
}

absl::StatusOr<RecoveryRequest> RecoveryRequest::Parse(std::string_view bytes) {
  const absl::StatusOr<std::string> text = base::DecodeText(bytes);
  if (!text.ok()) return text.status();
  std::istringstream words(*text);
  RecoveryRequest request;
  std::string magic, checksum, rest;
  words >> magic >> std::hex >> request.cluster_id >> std::dec >> request.auth_revision >>
      request.made_unix_s >> request.password_hash >> checksum >> rest;
  if (magic != kRecoveryRequestMagic) {
    return absl::InvalidArgumentError(
        "it is no recovery request: make one with `holdfastctl auth recover --new`");
  }
  if (!rest.empty() || !request.ToText().ends_with(" " + checksum + "\n") ||
      base::ImportPasswordHash(request.password_hash).value_or("") != request.password_hash) {
    return absl::InvalidArgumentError("the request was cut or changed: copy the file once more");
  }
  return request;
}

}  // namespace holdfast::protocol
