// Checks whether the headers and trailers of an HTTP/2 request are well-formed (RFC 9113, 8.1.1 to
// 8.3).
//
// nghttp2 has these checks, but only together with a check of :authority that etcd's own client
// fails, because it sends whole URLs there. gRPC calls ignore :authority, and plain HTTP requests
// validate it as the Host header.
#pragma once

#include <cstdint>
#include <optional>

#include "wire/http2/stream.h"

namespace holdfast::server {

// Checks the request headers. It also sets `*content_length`, which must be nullopt on entry, if
// the request has that header. If `head.too_large` is set, missing pseudo-headers are tolerated,
// and the caller must reject the request for its size.
bool IsWellFormedHead(const Http2Head& head, std::optional<uint64_t>* content_length);
bool AreWellFormedTrailers(const Http2Head& trailers);

}  // namespace holdfast::server
