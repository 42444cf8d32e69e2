// Accepts connections, and gives each to whoever speaks its protocol
// (wire/http/connection_handshake.h).
//
// One loop accepts on all sockets, shakes hands and waits for the first bytes: a connection that
// has not said anything costs no thread, and no handshake holds up a call.
//
// Connections may not take all descriptors (server/http/descriptor_plan.h). Where their part ends,
// a new one stays if another can go for it: the one that has been without a call longest. Threads:
// the callbacks run on the acceptor's loop; they must not block.
#pragma once

#include <atomic>
#include <chrono>
#include <climits>
#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "absl/status/status.h"
#include "base/counter.h"
#include "base/log_limit.h"
#include "wire/http/connection_handshake.h"
#include "wire/net/event_loop.h"
#include "wire/net/idle_connections.h"
#include "wire/net/listen_socket.h"

namespace holdfast::server {

struct ConnectionCounts {
  base::Counter made_room;    // idle, and closed for a new one
  base::Counter turned_away;  // new, and nobody could go for it
  Rejections rejections;
};

class ClientAcceptor {
 public:
  // The socket has TCP_NODELAY set.
  using Take = std::function<void(Socket)>;
  struct Options {
    Take on_http2 = nullptr;
    Take on_http1 = nullptr;
    // HTTP/1.1 for which there is no room: for one short answer, such as /health. Null: turned
    // away.
    Take on_brief_http1 = nullptr;
    Take on_metrics = nullptr;  // connections of those ports, which speak HTTP/1.1 alone
    // gRPC's clients send the preface at once, HTTP clients their request. A handshake is a part of
    // this time.
    std::chrono::milliseconds undecided_max{10'000};
    // Beyond either, the address that has most of them loses its oldest.
    size_t max_undecided = 1024;
    size_t max_handshakes = 512;
    // How long sent bytes may stay unacknowledged. gRPC's own for the connections that it accepts.
    std::chrono::milliseconds unacknowledged_max{20'000};

    std::string_view who = "clients";  // for the log
    // Descriptors with this number or a higher one are not for connections.
    int fds_end = INT_MAX;
    // Those that `on_http2` gets, at most.
    size_t max_http2 = SIZE_MAX;
    // Of what `on_http2` gets: asked for one that can go. Null: none can.
    IdleConnections* http2_connections = nullptr;
    // The same for `on_http1`: has one closed soon, if one can go. False: there are none.
    std::function<bool()> close_idle_http1 = nullptr;
    ConnectionCounts* counts = nullptr;  // may be null; outlives the acceptor
    EventLoop::Factory start_loop = EventLoop::Start;
  };
  struct Port {
    ListenSockets sockets;
    PortKind serves = PortKind::kAll;
    std::shared_ptr<const TlsContext> tls = nullptr;  // null: plain
  };
  static absl::StatusOr<std::unique_ptr<ClientAcceptor>> Start(const Options& options,
                                                               std::vector<Port> ports);
  ~ClientAcceptor();

  // Closes the listening sockets; who was accepted is still handed on. For sockets that another
  // process goes on with.
  void StopListening();
  // Closes the listening sockets and what is undecided; no callback runs after it. Idempotent.
  void Stop();
  // Accepted, and silent until now. Any thread.
  size_t undecided() const { return undecided_count_.load(); }

 private:
  using Time = EventLoop::Clock::time_point;
  struct Undecided {
    int fd;
    ConnectionHandshake greeting;
    Time since;
    bool has_room;
    size_t* of_its_host;  // in `by_host_`
  };
  using Waiting = std::list<Undecided>::iterator;

  ClientAcceptor(const Options& options, std::vector<Port> ports);
  absl::Status WatchPorts();
  void ClosePorts();
  void Accept(int listen_fd, const Port& port);
  void Greet(Socket socket, const Port& port, bool has_room);
  void Pause();
  // kToSayWhat: until its first bytes are there.
  enum class Room { kNo, kToSayWhat, kYes };
  Room RoomFor(int fd, PortKind serves);
  bool CloseIdlest();
  void TellRoom();
  void TellTurnedAway();
  void Look(Waiting one, uint32_t events);
  void DropOfBusiestHost(bool in_handshake);
  // Whoever does not keep the socket closes it.
  Socket Remove(Waiting one);
  void Sweep();
  void GiveToHttp2(Socket socket, bool has_room);
  void GiveToHttp1(Socket socket, bool has_room);

  const Options options_;
  std::vector<Port> ports_;
  ConnectionCounts unread_counts_;
  ConnectionCounts& counts_ = options_.counts != nullptr ? *options_.counts : unread_counts_;

  // Loop thread.
  std::list<Undecided> undecided_;  // the oldest first
  std::unordered_map<std::string, size_t> by_host_;
  size_t handshakes_ = 0;
  std::atomic<size_t> undecided_count_ = 0;
  bool paused_ = false;  // out of descriptors: no accepting until the next sweep
  base::LogLimit made_room_lines_;
  base::LogLimit turned_away_lines_;
  std::shared_ptr<EventLoop> loop_;
};

}  // namespace holdfast::server
