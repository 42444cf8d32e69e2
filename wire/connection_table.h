// The connections that gRPC serves on one port, and which of them nobody needs at the moment.
//
// gRPC tells neither when a connection ends nor which one a call came by, and closes none on
// demand. So a call is known by the address that it comes from (an interceptor sees each begin and
// end), and a connection is closed at its socket, from outside: gRPC takes that for a client that
// left. That the number of a descriptor still means the same socket is told by the socket's cookie.
//
// Why it can not grow: an entry lives until its descriptor's number is used again.
// Threads: all.
#pragma once

#include <grpcpp/support/server_interceptor.h>

#include <array>
#include <chrono>
#include <cstdint>
#include <list>
#include <memory>
#include <mutex>
#include <optional>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "wire/idle_connections.h"

namespace holdfast::server {

// The other end of a TCP connection; IPv4 as IPv6 maps it.
struct RemoteAddress {
  std::array<uint8_t, 16> host{};
  uint16_t port = 0;

  // As gRPC names it, "ipv4:10.0.0.1:5000" or "ipv6:%5B::1%5D:5000". nullopt: no TCP connection.
  static std::optional<RemoteAddress> Parse(std::string_view peer);
  static std::optional<RemoteAddress> Of(int fd);

  bool operator==(const RemoteAddress&) const = default;
  template <typename H>
  friend H AbslHashValue(H state, const RemoteAddress& address) {
    return H::combine(std::move(state), address.host, address.port);
  }
};

class ConnectionTable final : public IdleConnections {
 public:
  // `fd` is about to be handed to gRPC.
  void Add(int fd, Clock::time_point now = Clock::now());
  std::optional<Clock::time_point> idle_since() override;
  bool CloseIdlest() override;
  size_t Count() override;

  // Sees the calls of the server that has the connections. Outlived by this object.
  std::unique_ptr<grpc::experimental::ServerInterceptorFactoryInterface> NewInterceptorFactory();

 private:
  struct Socket {
    int fd = -1;
    uint64_t cookie = 0;
  };
  // Who calls from one address: one connection, or as many as have different ends here.
  struct Caller {
    RemoteAddress address;
    std::vector<Socket> sockets;
    int calls = 0;
    Clock::time_point idle_since;
  };
  using Callers = std::list<Caller>;
  class Call;
  class Factory;

  // nullopt: not a connection of this table's.
  std::optional<Callers::iterator> BeginCall(const RemoteAddress& address);
  void EndCall(Callers::iterator caller);
  // REQUIRES: mutex_.
  void ForgetSocket(int fd);
  void Remove(Callers::iterator caller);

  mutable std::mutex mutex_;
  Callers idle_;  // the one that has been idle longest first
  Callers busy_;
  std::unordered_map<int, Callers::iterator> by_fd_;
  absl::flat_hash_map<RemoteAddress, Callers::iterator> by_address_;
};

}  // namespace holdfast::server
