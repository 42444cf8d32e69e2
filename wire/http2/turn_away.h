// Lets a server turn gRPC clients away, while it still responds to plain HTTP (Wire W12).
//
// A gRPC client avoids a server only if its connection does not become ready, and it becomes ready
// with the server's SETTINGS. An HTTP client sends its request without waiting for those. So a new
// connection gets no SETTINGS until it has sent a plain request, and it ends after that request.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <string>

namespace holdfast::server {

struct TurnAway {
  // How long a new connection has for its request. It is below the connect timeout of libholdfast.
  static constexpr std::chrono::milliseconds kRequestWait{500};

  // Whoever sets it also closes the connections that are open.
  std::atomic<bool> is_active = false;
  // A gRPC client that announces this HPACK table size does become ready. Each of its calls fails
  // with UNAVAILABLE and the message `why`, which must be printable ASCII without a percent sign.
  uint32_t asks_why_table_bytes = 0;
  std::string why;
};

}  // namespace holdfast::server
