// Counts the fields of an encoded request, to bound the cost of parsing before it is parsed (Wire
// W9). Two bytes can encode a nested message that takes a hundred bytes of memory, so the size of a
// request says little about that cost.
#pragma once

#include <google/protobuf/descriptor.h>

#include <cstddef>
#include <string_view>

#include "absl/status/status.h"
#include "absl/status/statusor.h"

namespace holdfast::server {

// The default limit for the number of fields in one request. It excludes the compares and
// operations of a transaction: see CountRequestFields.
inline constexpr size_t kRequestFieldsMax = 65'536;

// Returns the number of fields in an encoded message, nested and unknown ones included, or
// TooManyFields as soon as it exceeds `limit`. Malformed bytes are left for the parser to reject.
absl::StatusOr<size_t> CountFields(const google::protobuf::Descriptor& type, std::string_view bytes,
                                   size_t limit);

// Like CountFields, but a compare or operation of a transaction does not count toward `limit`
// unless it is empty or has more fields than a valid one. Nesting lets a transaction within
// --max-txn-ops fill a whole request with operations, so only the request's size can bound those.
// The returned count includes them, so it may exceed `limit`.
absl::StatusOr<size_t> CountRequestFields(const google::protobuf::Descriptor& type,
                                          std::string_view bytes, size_t limit);

bool IsTxnRequest(const google::protobuf::Descriptor& type);

// Returns the InvalidArgument error for a request that exceeds `limit`. For a transaction, it is
// etcd's error for too many operations.
absl::Status TooManyFields(const google::protobuf::Descriptor& type, size_t limit);

}  // namespace holdfast::server
