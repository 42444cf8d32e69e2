// Validates the JSON of a request to the gRPC gateway before Protobuf parses it. Protobuf's parser
// is too lenient: an unknown enum name becomes the default, invalid base64 becomes other bytes, and
// a number beyond 2^53 loses digits.
#pragma once

#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "google/protobuf/descriptor.h"
#include "wire/grpc/field_count.h"

namespace holdfast::server {

// Protobuf's own nesting limit, which is deeper than any request needs.
inline constexpr int kJsonDepthMax = 100;

// Validates `json` as a message of `type`, and returns it as JSON for Protobuf to parse, without
// duplicate keys or line breaks in base64. Most values of the wrong JSON type are left for Protobuf
// to reject.
//
// Returns InvalidArgument if it is not a JSON object, if a field has an invalid value, if it nests
// deeper than kJsonDepthMax, or if it has more than about `max_fields` object members and array
// elements in total. A transaction may have more, in proportion to its size. Unknown fields are
// kept. kRequestFieldsMax (wire/grpc/field_count.h) is 65,536.
absl::StatusOr<std::string> StrictJson(const google::protobuf::Descriptor* type,
                                       std::string_view json,
                                       size_t max_fields = kRequestFieldsMax);

}  // namespace holdfast::server
