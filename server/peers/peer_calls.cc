#include "server/peers/peer_calls.h"

#include <fmt/format.h>

namespace holdfast::server {

absl::Status CheckSupportsClusterVersion(NodeId member, uint32_t supported_version,
                                         uint32_t data_version) {
  if (supported_version >= data_version) return absl::OkStatus();
  // Release 0.5.0 shows only 200 bytes of this message.
  return absl::FailedPreconditionError(
      fmt::format("the holdfastd of {} is too old for this cluster (it supports level {}, the data "
                  "has level {}): upgrade it",
                  member ? fmt::format("member {:x}", member.value) : "the requesting member",
                  supported_version, data_version));
}

bool ReadMessage(PeerCall* call, google::protobuf::MessageLite* message) {
  const std::optional<std::string> bytes = call->Read();
  if (!bytes.has_value()) return false;
  if (message->ParseFromString(*bytes)) return true;
  call->Cancel(absl::InternalError("cannot parse a message"));
  return false;
}

}  // namespace holdfast::server
