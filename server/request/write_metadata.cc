#include "server/request/write_metadata.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>

#include "base/check.h"
#include "base/endpoint.h"
#include "base/percent.h"
#include "base/user_text.h"

namespace holdfast::server {
namespace {

constexpr size_t kCertificateBytesMax = 128;

}  // namespace

absl::Status CheckWhy(std::string_view why) {
  if (why.size() > kWhyBytesMax) {
    return absl::InvalidArgumentError(
        fmt::format("holdfast: the reason has {} bytes, and the limit is {}: shorten it",
                    why.size(), kWhyBytesMax));
  }
  if (!base::IsUtf8(why)) return absl::InvalidArgumentError("holdfast: the reason is not UTF-8");
  return absl::OkStatus();
}

absl::StatusOr<std::string> WhyOf(const CallContext& context) {
  const std::optional<std::string_view> sent = context.Metadata(kWhyKey);
  if (!sent.has_value()) return std::string();
  std::string why = base::PercentDecoded(*sent);
  if (absl::Status status = CheckWhy(why); !status.ok()) return status;
  return why;
}

command::v1::Note RevisionMetadataOf(const CallContext& context, std::string_view why) {
  command::v1::Note note;
  // The port is left out. It is of no use to a reader, and would make otherwise equal metadata
  // differ.
  const std::string peer = context.peer();
  note.set_from(peer.data(), base::WithoutPort(peer).size());
  if (!why.empty()) note.set_why(why.data(), why.size());
  if (context.caller().user_id == 0 && !context.certificate_name().empty()) {
    note.set_certificate(base::EscapeForMessage(context.certificate_name(), kCertificateBytesMax));
  }
  return note;
}

std::string EncodeWithTime(const command::v1::Note& note, absl::Time now) {
  command::v1::Note time;
  time.set_at_ms(absl::ToUnixMillis(now));
  std::string encoded = time.SerializeAsString();
  CHECK(note.AppendToString(&encoded));
  return encoded;
}

std::string EncodeLeaseEndWithTime(command::v1::Note note, absl::Time now) {
  note.set_kind(command::v1::Note::LEASE_END);
  return EncodeWithTime(note, now);
}

}  // namespace holdfast::server
