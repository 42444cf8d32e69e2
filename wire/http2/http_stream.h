// A request over HTTP/2 that is no gRPC: it gets the answer of its HTTP/1.1 twin (Wire W3).
//
// Its handler runs on a loop of its own, so that no page of metrics and no JSON holds up a call.
// Why that loop's queue can not grow: a request keeps its tickets until its handler is done with
// it, and the window of a streamed body opens when the handler has seen it.
#pragma once

#include <cstdint>
#include <memory>

#include "wire/event_loop.h"
#include "wire/http2/stream.h"
#include "wire/http_server.h"

namespace holdfast::server {

class Http2Connection;

// Who answers such requests. Outlives the streams.
struct HttpHandling {
  HttpServer::Options options;
  std::shared_ptr<EventLoop> loop;
  // One more copy for each request under way.
  std::shared_ptr<const void> ticket = std::make_shared<char>();
};

std::shared_ptr<Http2Stream> NewHttpStream(const HttpHandling* handling,
                                           Http2Connection* connection, int32_t id, Http2Head head);

}  // namespace holdfast::server
