// Implements one gRPC call on an HTTP/2 stream.
//
// It follows gRPC's contract with a reactor: each read and write completes exactly once, OnCancel
// is called at most once and only if the status was not sent, and OnDone is called last and only
// after Finish.
//
// Operations that a reactor starts are posted to the connection's event loop, on which everything
// else runs.
#pragma once

#include <cstdint>
#include <memory>

#include "wire/grpc/call_routes.h"
#include "wire/http2/stream.h"

namespace holdfast::server {

class Http2Connection;

// Creates the call for stream `id` of `connection`, whose request headers are `head`. `route` is
// what CallRoutes::Find returns for the request's path. If it has no method, the call fails with
// UNIMPLEMENTED. Call it on the connection's event loop. The call starts when the connection calls
// its OnHead.
std::shared_ptr<Http2Stream> NewGrpcCall(const CallRoute& route, Http2Connection* connection,
                                         int32_t id, Http2Head head);

}  // namespace holdfast::server
