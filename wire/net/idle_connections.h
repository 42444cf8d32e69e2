// The interface through which an acceptor evicts an idle connection when a new one needs a file
// descriptor (Wire W4). The owner of the connections implements it. A connection is idle if it has
// no open call, so one with a watch is not idle even if no events flow.
//
// All methods are thread-safe.
#pragma once

#include <chrono>
#include <cstddef>
#include <optional>

namespace holdfast::server {

class IdleConnections {
 public:
  using Clock = std::chrono::steady_clock;
  virtual ~IdleConnections() = default;

  // Returns since when the connection that CloseIdlest would close has been idle, or nullopt if
  // there is none. That connection may have closed already.
  virtual std::optional<Clock::time_point> idle_since() = 0;
  // Closes the connection that has been idle longest. Its descriptor is free soon afterwards.
  // Returns false if none can be evicted. An implementation may also evict some connections that
  // have a call, as Messenger does.
  virtual bool CloseIdlest() = 0;
  // Returns the number of open connections, idle or not.
  virtual size_t Count() = 0;
};

}  // namespace holdfast::server
