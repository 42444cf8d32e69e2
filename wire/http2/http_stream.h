// Handles an HTTP/2 request that is not a gRPC call. It gets the same response as it would over
// HTTP/1.1 (Wire W3).
//
// The handler runs on a separate event loop, so that metrics scrapes and JSON never delay a gRPC
// call. That loop's queue is bounded: a request counts toward the limits on concurrent requests
// until its handler is done with it, and the flow-control window of a streamed body opens only
// after the handler has seen the data.
#pragma once

#include <cstdint>
#include <memory>

#include "wire/http/http_server.h"
#include "wire/http2/stream.h"
#include "wire/net/event_loop.h"

namespace holdfast::server {

class Http2Connection;

// The handlers of such requests, and their event loop. It must outlive the streams.
struct HttpHandling {
  HttpServer::Options options;
  std::shared_ptr<EventLoop> loop;
  // A reference count of the requests in flight: each holds one more copy.
  std::shared_ptr<const void> request_refs = std::make_shared<char>();
};

// Creates the stream `id` of `connection`, for a request whose headers are `head`. Call it on the
// connection's event loop. The request starts when the connection calls its OnHead.
std::shared_ptr<Http2Stream> NewHttpStream(const HttpHandling* handling,
                                           Http2Connection* connection, int32_t id, Http2Head head);

}  // namespace holdfast::server
