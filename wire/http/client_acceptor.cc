#include "wire/http/client_acceptor.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <nghttp2/nghttp2.h>
#include <sys/epoll.h>
#include <sys/socket.h>

#include <cerrno>
#include <cstring>
#include <utility>

#include "absl/status/statusor.h"
#include "base/log.h"

namespace holdfast::server {
namespace {

// Accepted in one go, so that the other events of the round are not kept waiting.
constexpr int kAcceptsPerEvent = 64;
// So many more than there are for connections may be open for a moment: connections that are being
// closed for new ones still have their descriptors, and a new one says what it is before it is
// turned away.
constexpr int kBeyondMax = 16;
// gRPC's clients send the preface at once: whoever is silent for longer may go first.
constexpr std::chrono::seconds kSpeaksWithin{1};
// An operator gets through to a metrics port when clients have taken all of theirs.
constexpr int kMetricsFds = 64;
// After so long a silence the kernel asks whether the client is still there: a watch that has
// nothing to tell would never find out.
constexpr int kProbeAfterSeconds = 60;
constexpr int kProbeEverySeconds = 20;

void Prepare(int fd, std::chrono::milliseconds unacknowledged_max) {
  const int one = 1;
  setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));
  setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &one, sizeof(one));
  setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &kProbeAfterSeconds, sizeof(int));
  setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &kProbeEverySeconds, sizeof(int));
  const auto timeout_ms = static_cast<unsigned>(unacknowledged_max.count());
  setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &timeout_ms, sizeof(timeout_ms));
}

}  // namespace

absl::StatusOr<std::unique_ptr<ClientAcceptor>> ClientAcceptor::Start(const Options& options,
                                                                      std::vector<Port> ports) {
  std::unique_ptr<ClientAcceptor> acceptor(new ClientAcceptor(options, std::move(ports)));
  acceptor->loop_ = options.start_loop("accept", [raw = acceptor.get()] { raw->Sweep(); });
  if (acceptor->loop_ == nullptr)
    return absl::ResourceExhaustedError("no file descriptors are left");
  if (absl::Status status = acceptor->WatchPorts(); !status.ok()) return status;
  return acceptor;
}

ClientAcceptor::ClientAcceptor(const Options& options, std::vector<Port> ports)
    : options_(options), ports_(std::move(ports)) {}

ClientAcceptor::~ClientAcceptor() { Stop(); }

absl::Status ClientAcceptor::WatchPorts() {
  loop_->Post([this] {
    for (const Port& port : ports_) {
      for (const int fd : port.sockets.fds()) {
        const bool watched =
            loop_->Watch(fd, EPOLLIN, [this, fd, &port](uint32_t) { Accept(fd, port); });
        if (!watched)
          LOG_ERROR("cannot wait for connections: epoll rejects file descriptor {}", fd);
      }
    }
  });
  return absl::OkStatus();
}

void ClientAcceptor::ClosePorts() {
  for (const Port& port : ports_) {
    for (const int fd : port.sockets.fds()) loop_->Forget(fd);
  }
  ports_.clear();
}

void ClientAcceptor::StopListening() {
  loop_->Post([this] { ClosePorts(); });
}

void ClientAcceptor::Stop() {
  if (loop_ == nullptr) return;
  loop_->Post([this] {
    ClosePorts();
    while (!undecided_.empty()) Remove(undecided_.begin());
  });
  loop_->Stop();
}

void ClientAcceptor::Accept(int listen_fd, const Port& port) {
  for (int i = 0; i < kAcceptsPerEvent; ++i) {
    const int fd = accept4(listen_fd, nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (fd < 0) {
      if (errno == ECONNABORTED || errno == EINTR || errno == EPROTO) continue;
      if (errno == EAGAIN || errno == EWOULDBLOCK) return;
      const int error = errno;
      // Out of descriptors or memory: trying again at once would only burn the processor.
      if (const auto left_out = turned_away_lines_.Allow()) {
        LOG_WARN("cannot accept connections: {}{}; trying again{}", strerror(error),
                 error == EMFILE ? " (raise LimitNOFILE= or ulimit -n)" : "",
                 base::SuppressedSuffix(*left_out));
      }
      return Pause();
    }
    Socket socket(fd, port.serves);
    if (const Room room = RoomFor(fd, port.serves); room == Room::kNo) {
      TellTurnedAway();
    } else {
      Prepare(fd, options_.unacknowledged_max);
      Greet(std::move(socket), port, room == Room::kYes);
    }
    if (paused_) return;
  }
}

void ClientAcceptor::Greet(Socket socket, const Port& port, bool has_room) {
  const bool metrics = port.serves == PortKind::kMetrics;
  if (metrics && port.tls == nullptr) return options_.on_metrics(std::move(socket));
  const int fd = socket.fd();
  // Without room, a probe that speaks both protocols gets its brief answer in HTTP/1.1.
  ConnectionHandshake greeting(std::move(socket), port.tls, has_room && !metrics,
                               &counts_.rejections);
  size_t& of_its_host = ++by_host_[greeting.remote().host];
  const auto one = undecided_.insert(
      undecided_.end(), {fd, std::move(greeting), loop_->now(), has_room, &of_its_host});
  // Edge-triggered: the bytes stay where they are, and would wake the loop for ever.
  if (!loop_->Watch(fd, EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET,
                    [this, one](uint32_t events) { Look(one, events); })) {
    Remove(one);
  }
  if (undecided_.size() > options_.max_undecided) DropOfBusiestHost(/*in_handshake=*/false);
  undecided_count_ = undecided_.size();
}

void ClientAcceptor::Pause() {
  if (std::exchange(paused_, true)) return;
  for (const Port& port : ports_) {
    for (const int socket : port.sockets.fds()) loop_->Change(socket, 0);
  }
}

// The lowest free number is what a new descriptor gets: it tells how many are in use.
ClientAcceptor::Room ClientAcceptor::RoomFor(int fd, PortKind serves) {
  if (fd < options_.fds_end) return Room::kYes;
  const int beyond = fd - options_.fds_end;
  if (serves == PortKind::kMetrics) return beyond < kMetricsFds ? Room::kYes : Room::kNo;
  const bool made = CloseIdlest();
  // Until those that are being closed have given their descriptors back.
  if (beyond >= kBeyondMax - 1) Pause();
  if (beyond >= kBeyondMax) return Room::kNo;
  return made ? Room::kYes : Room::kToSayWhat;
}

// An open call is what a connection is kept for, whoever has it.
bool ClientAcceptor::CloseIdlest() {
  IdleConnections* const decided = options_.http2_connections;
  const auto silent = undecided_.begin();
  const std::optional<Time> idle = decided == nullptr ? std::nullopt : decided->idle_since();
  const bool drops_silent = silent != undecided_.end() &&
                            loop_->now() - silent->since > kSpeaksWithin &&
                            (!idle.has_value() || silent->since < *idle);
  if (drops_silent) {
    Remove(silent);
  } else if (!(idle.has_value() && decided->CloseIdlest()) &&
             !(options_.close_idle_http1 && options_.close_idle_http1())) {
    return false;
  }
  TellRoom();
  return true;
}

void ClientAcceptor::TellRoom() {
  counts_.made_room.Add();
  if (const auto left_out = made_room_lines_.Allow()) {
    LOG_WARN(
        "{} have reached their connection limit: closed the connection that was idle longest{}",
        options_.who, base::SuppressedSuffix(*left_out));
  }
}

void ClientAcceptor::TellTurnedAway() {
  counts_.turned_away.Add();
  if (const auto left_out = turned_away_lines_.Allow()) {
    LOG_WARN(
        "{} have reached their connection limit, and no connection is idle: rejected a new one{}",
        options_.who, base::SuppressedSuffix(*left_out));
  }
}

void ClientAcceptor::GiveToHttp2(Socket socket, bool has_room) {
  has_room = has_room || CloseIdlest();
  IdleConnections* const open = options_.http2_connections;
  if (has_room && open != nullptr && options_.max_http2 != SIZE_MAX &&
      open->Count() >= options_.max_http2) {
    has_room = open->CloseIdlest();
    if (has_room) TellRoom();
  }
  if (has_room) return options_.on_http2(std::move(socket));
  TellTurnedAway();
  socket.Write(GoAwayFrame(0, NGHTTP2_REFUSED_STREAM, "too_many_connections"));
  socket.DiscardInput();
}

void ClientAcceptor::GiveToHttp1(Socket socket, bool has_room) {
  const Take& take = has_room ? options_.on_http1 : options_.on_brief_http1;
  take ? take(std::move(socket)) : TellTurnedAway();
}

void ClientAcceptor::Look(Waiting one, uint32_t events) {
  using State = ConnectionHandshake::State;
  handshakes_ -= one->greeting.in_handshake() ? 1 : 0;
  const State state = one->greeting.Step();
  handshakes_ += one->greeting.in_handshake() ? 1 : 0;
  if (state == State::kHttp1 || state == State::kHttp2) {
    const bool has_room = one->has_room;
    Socket socket = Remove(one);
    if (socket.port_kind() == PortKind::kMetrics) return options_.on_metrics(std::move(socket));
    if (state == State::kHttp2) return GiveToHttp2(std::move(socket), has_room);
    return GiveToHttp1(std::move(socket), has_room);
  }
  if (state == State::kClosed || (events & (EPOLLRDHUP | EPOLLHUP | EPOLLERR)) != 0) Remove(one);
  if (handshakes_ > options_.max_handshakes) DropOfBusiestHost(/*in_handshake=*/true);
}

// Wire W4: a flood pushes out its own connections, and nobody else's.
void ClientAcceptor::DropOfBusiestHost(bool in_handshake) {
  auto chosen = undecided_.end();
  for (auto one = undecided_.begin(); one != undecided_.end(); ++one) {
    if (in_handshake && !one->greeting.in_handshake()) continue;
    if (chosen == undecided_.end() || *one->of_its_host > *chosen->of_its_host) chosen = one;
  }
  // Everybody at once, as after a restart, is no flood: new ones wait in the kernel's queue, and no
  // handshake is thrown away just before its end.
  if (in_handshake && loop_->now() - chosen->since < kSpeaksWithin &&
      *chosen->of_its_host <= options_.max_handshakes / 4) {
    return Pause();
  }
  counts_.rejections.Record(Rejections::kHandshake, chosen->greeting.remote(),
                            "too many connections have not completed their handshake");
  Remove(chosen);
}

Socket ClientAcceptor::Remove(Waiting one) {
  loop_->Forget(one->fd);
  handshakes_ -= one->greeting.in_handshake() ? 1 : 0;
  if (--*one->of_its_host == 0) by_host_.erase(one->greeting.remote().host);
  Socket socket = one->greeting.TakeSocket();
  undecided_.erase(one);
  undecided_count_ = undecided_.size();
  return socket;
}

void ClientAcceptor::Sweep() {
  if (std::exchange(paused_, false)) {
    for (const Port& port : ports_) {
      for (const int fd : port.sockets.fds()) loop_->Change(fd, EPOLLIN);
    }
  }
  const Time oldest_allowed = loop_->now() - options_.undecided_max;
  while (!undecided_.empty() && undecided_.front().since <= oldest_allowed) {
    if (const ConnectionHandshake& late = undecided_.front().greeting; late.in_handshake()) {
      counts_.rejections.Record(Rejections::kTime, late.remote(), "the handshake timed out");
    }
    Remove(undecided_.begin());
  }
}

}  // namespace holdfast::server
