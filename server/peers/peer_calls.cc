#include "server/peers/peer_calls.h"

#include <fmt/format.h>
#include <google/protobuf/unknown_field_set.h>

#include <algorithm>

#include "protocol/store_family.h"
#include "server/apply/cluster_version.h"

namespace holdfast::server {

constexpr int kSendersStoreField = 1000;

std::string SendersStoreField(uint64_t incarnation) {
  google::protobuf::UnknownFieldSet fields;
  if (incarnation != 0) fields.AddFixed64(kSendersStoreField, incarnation);
  std::string bytes;
  return fields.SerializeToString(&bytes) ? bytes : "";
}

absl::Status CheckSendersStore(const google::protobuf::Message& request, uint64_t own) {
  const auto& fields = request.GetReflection()->GetUnknownFields(request);
  for (int i = 0; i < fields.field_count(); ++i) {
    const google::protobuf::UnknownField& field = fields.field(i);
    if (field.number() == kSendersStoreField &&
        field.type() == google::protobuf::UnknownField::TYPE_FIXED64 &&
        protocol::AreUnrelated(own, field.fixed64())) {
      return protocol::OtherStoreError(own, field.fixed64());
    }
  }
  return absl::OkStatus();
}

absl::Status CheckSupportsClusterVersion(NodeId member, uint32_t supported_version,
                                         uint32_t data_version) {
  if (supported_version >= std::max(kOldestPeerVersion, data_version)) return absl::OkStatus();
  const std::string who =
      member ? fmt::format("member {:x}", member.value) : "the requesting member";
  // A member that is joining shows only 200 bytes of these messages.
  if (supported_version < kOldestPeerVersion) {
    return absl::FailedPreconditionError(
        fmt::format("{} runs a release before 1.0.0: {}", who, kOldPeerAdvice));
  }
  return absl::FailedPreconditionError(
      fmt::format("the holdfastd of {} is too old for this cluster (it supports level {}, the data "
                  "has level {}): upgrade it",
                  who, supported_version, data_version));
}

bool ReadMessage(PeerCall* call, google::protobuf::MessageLite* message) {
  const std::optional<std::string> bytes = call->Read();
  if (!bytes.has_value()) return false;
  if (message->ParseFromString(*bytes)) return true;
  call->Cancel(absl::InternalError("cannot parse a message"));
  return false;
}

}  // namespace holdfast::server
