// What clients of HTTP/2 may take (Wire W4). docs/internals/wire.md has the refusal of each.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>

#include "wire/grpc/field_count.h"

namespace holdfast::server {

struct Http2Limits {
  // Of a connection; a client that has more calls waits in its own queue.
  uint32_t max_streams = 10'000;
  size_t max_head_bytes = size_t{64} << 10;
  size_t max_headers = 128;
  // Of a gRPC request, packed and unpacked.
  size_t max_message_bytes = size_t{2} << 20;
  size_t max_request_fields = kRequestFieldsMax;
  // Reads wait while the finished responses of their connection hold this much (Wire W10).
  size_t max_unsent_bytes = size_t{16} << 20;
  // What a client may send on a stream ahead of what its service has taken.
  uint32_t stream_window_bytes = uint32_t{1} << 20;
  // Under way: streams, heads, requests and unsent answers. All together is above what a member
  // lets the answers of ranges take.
  size_t max_connection_bytes = size_t{256} << 20;
  size_t max_bytes = size_t{1} << 30;
  // Requests other than gRPC at once. The only one of a connection passes in any case if it is a
  // GET: somebody must be able to ask how the member is.
  size_t max_connection_http_requests = 128;
  size_t max_http_requests = 512;

  // Calls that a connection may break off: all that it can have twice over, then at this rate.
  uint32_t resets_at_once = 20'000;
  uint32_t resets_per_second = 2'000;
  // Between pings while nothing is sent to the client: etcd's --grpc-keepalive-min-time.
  std::chrono::milliseconds ping_pause_min{5'000};

  std::chrono::milliseconds head_max{10'000};     // for the preface, and for each head
  std::chrono::milliseconds request_max{60'000};  // for a request that is no stream
  std::chrono::milliseconds stall_max{60'000};    // the client takes nothing of a finished answer
};

}  // namespace holdfast::server
