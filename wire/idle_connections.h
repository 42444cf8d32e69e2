// What an acceptor asks of whoever has its connections, when a new one needs a descriptor (Wire
// W4). Idle is a connection without an open call: one with a silent watch is not. Threads: all.
#pragma once

#include <chrono>
#include <cstddef>
#include <optional>

namespace holdfast::server {

class IdleConnections {
 public:
  using Clock = std::chrono::steady_clock;
  virtual ~IdleConnections() = default;

  // Since when the connection has been idle that CloseIdlest would close. It may have ended.
  virtual std::optional<Clock::time_point> idle_since() = 0;
  // Closes the connection that has been idle longest; its descriptor is free soon after. False:
  // every connection has a call.
  virtual bool CloseIdlest() = 0;
  // Those that are open, idle or not.
  virtual size_t Count() = 0;
};

}  // namespace holdfast::server
