// The limits for HTTP/2 clients (Wire W4 in docs/internals/wire.md). docs/reference/limits.md
// describes what happens when each is exceeded.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>

#include "wire/grpc/field_count.h"

namespace holdfast::server {

struct Http2Limits {
  // The concurrent streams of one connection. A client with more calls queues them on its own side.
  uint32_t max_streams = 10'000;
  // The size and the number of a request's headers. Beyond either, the request fails with
  // RESOURCE_EXHAUSTED or HTTP 431.
  size_t max_head_bytes = size_t{64} << 10;
  size_t max_headers = 128;
  // The size of a gRPC request, both compressed and decompressed. A larger one fails with
  // RESOURCE_EXHAUSTED.
  size_t max_message_bytes = size_t{2} << 20;
  // The Protobuf fields of a gRPC request, nested ones included. This bounds the cost of parsing.
  // The compares and operations of a transaction do not count. A request with more fields fails
  // with INVALID_ARGUMENT.
  size_t max_request_fields = kRequestFieldsMax;
  // Range requests and read-only transactions wait while their connection has this many bytes of
  // unsent responses (Wire W10).
  size_t max_unsent_bytes = size_t{16} << 20;
  // How much a client may send on a stream beyond what the service has read. More is a
  // FLOW_CONTROL_ERROR.
  uint32_t stream_window_bytes = uint32_t{1} << 20;
  // The memory for streams, headers, requests and unsent responses, of one connection and of all
  // together. The total is higher than a member's own limit for range responses. Beyond the total,
  // the largest connections are closed.
  size_t max_connection_bytes = size_t{256} << 20;
  size_t max_bytes = size_t{1} << 30;
  // Concurrent non-gRPC requests, of one connection and of all together. A GET that is the only
  // request of its connection is always admitted, so that health checks keep working. Other
  // requests beyond a limit get HTTP 503.
  size_t max_connection_http_requests = 128;
  size_t max_http_requests = 512;

  // How many calls a connection may reset: a burst of twice its maximum number of streams, and then
  // this rate. A connection that resets more gets a GOAWAY.
  uint32_t resets_at_once = 20'000;
  uint32_t resets_per_second = 2'000;
  // The minimum time between pings while nothing is sent to the client, like etcd's
  // --grpc-keepalive-min-time. The third early ping in a row gets a GOAWAY.
  std::chrono::milliseconds ping_pause_min{5'000};

  // The timeout for the preface, and for each header block. A slower client gets a GOAWAY.
  std::chrono::milliseconds head_max{10'000};
  // The timeout for receiving a request that is not a stream. A slower one fails with
  // DEADLINE_EXCEEDED or HTTP 408.
  std::chrono::milliseconds request_max{60'000};
  // How long a client may read nothing of a finished response before the stream is reset.
  std::chrono::milliseconds stall_max{60'000};
};

}  // namespace holdfast::server
