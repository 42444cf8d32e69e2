// Bounds the cost of parsing a request before it is parsed (Wire W9). Two bytes can stand for a
// nested message of a hundred, so the size of a request says little about that cost.
#pragma once

#include <google/protobuf/descriptor.h>

#include <cstddef>
#include <string_view>

#include "absl/status/status.h"
#include "absl/status/statusor.h"

namespace holdfast::server {

// A put in a transaction has at most eight fields.
inline constexpr size_t kRequestFieldsMax = 65'536;

// Returns the number of fields in an encoded message, nested and unknown ones included, or
// TooManyFields as soon as it exceeds `limit`. Malformed bytes are left for the parser to reject.
absl::StatusOr<size_t> CountFields(const google::protobuf::Descriptor& type, std::string_view bytes,
                                   size_t limit);

// For a transaction, it is etcd's error for too many operations.
absl::Status TooManyFields(const google::protobuf::Descriptor& type, size_t limit);

}  // namespace holdfast::server
