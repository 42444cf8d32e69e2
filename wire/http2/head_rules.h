// What makes a request malformed (RFC 9113, 8.1.1 to 8.3).
//
// nghttp2 has these checks, but only together with one of :authority that etcd's own client fails:
// it sends whole URLs there. gRPC does not look at it; for HTTP it is checked as the Host.
#pragma once

#include <cstdint>
#include <optional>

#include "wire/http2/stream.h"

namespace holdfast::server {

// `content_length`: set if the head has one.
bool IsWellFormedHead(const Http2Head& head, std::optional<uint64_t>* content_length);
bool AreWellFormedTrailers(const Http2Head& trailers);

}  // namespace holdfast::server
