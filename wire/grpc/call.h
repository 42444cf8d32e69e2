// A gRPC call on a stream of HTTP/2.
//
// It keeps the promises that gRPC makes to a reactor: each read and write is answered once,
// OnCancel comes at most once and only if the status did not go out, OnDone comes last and only
// after Finish. Threads: what a reactor starts is posted to the connection's loop, where all else
// happens.
#pragma once

#include <cstdint>
#include <memory>

#include "wire/grpc/call_routes.h"
#include "wire/http2/stream.h"

namespace holdfast::server {

class Http2Connection;

std::shared_ptr<Http2Stream> NewGrpcCall(const CallRoute& route, Http2Connection* connection,
                                         int32_t id, Http2Head head);

}  // namespace holdfast::server
