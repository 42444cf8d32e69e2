// Shortens an encoded RangeResponse that is too large for the JSON gateway, as a member shortens
// one that is too large for its memory. Pure.
#pragma once

#include <grpcpp/support/byte_buffer.h>

#include <cstddef>

namespace holdfast::server {

// Returns `response` without the records that end beyond `max_bytes`, and with `more` set if there
// were any. The first record always stays. The result shares its memory with `response`.
grpc::ByteBuffer ShortenRangeResponse(grpc::ByteBuffer response, size_t max_bytes);

}  // namespace holdfast::server
