// What the gateway asks of a caller's JSON before Protobuf reads it, whose parser guesses: an
// enum's unknown name becomes the default, a text that is no base64 becomes other bytes, a number
// beyond 2^53 loses digits.
#pragma once

#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "google/protobuf/descriptor.h"
#include "wire/grpc/field_count.h"

namespace holdfast::server {

// Deeper than any request; Protobuf's own limit.
inline constexpr int kJsonDepthMax = 100;

// `json` for a message of this type, in a form that leaves nothing to guess. InvalidArgument: not
// JSON, or a field holds what cannot be its value. Fields that the type does not have are left in.
absl::StatusOr<std::string> StrictJson(const google::protobuf::Descriptor* type,
                                       std::string_view json,
                                       size_t max_fields = kRequestFieldsMax);

}  // namespace holdfast::server
