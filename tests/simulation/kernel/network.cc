// Simulates TCP over IPv4 between the simulated hosts. No real socket is ever opened.
#include <arpa/inet.h>
#include <fmt/format.h>
#include <linux/sockios.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include <algorithm>
#include <bitset>
#include <cstring>
#include <deque>
#include <map>
#include <string>
#include <utility>

#include "tests/simulation/kernel/descriptor.h"

namespace holdfast::simulation {
namespace kernel {
namespace {

// The maximum number of bytes that are in flight or unread, in one direction of a connection.
constexpr size_t kWindowBytes = size_t{512} << 10;
constexpr Nanos kLoopbackTime = 20'000;
constexpr Nanos kResendMin = 200 * kMillisecond;
constexpr Nanos kResendMax = 3 * kSecond;
constexpr uint32_t kSegmentBytes = 1460;
constexpr uint32_t kLoopbackNet = 127;
constexpr uint32_t kHostNet = 10;
constexpr int kFirstEphemeralPort = 32768;

class TcpSocket;

struct Network {
  std::bitset<size_t{kHostsMax} * kHostsMax> cut;
  std::map<std::pair<const Host*, int>, TcpSocket*> listeners;
  std::map<uint64_t, TcpSocket*> sockets;
  uint64_t sockets_made = 0;
  void (*observe)(const Traffic&) = nullptr;
};

Network& TheNetwork() {
  static auto* const network = new Network;
  return *network;
}

size_t LinkOf(const Host* from, const Host* to) { return from->number * kHostsMax + to->number; }

sockaddr_in AddressOf(uint32_t net, int number, int port) {
  return {AF_INET, htons(port), {htonl(net << 24 | number)}, {}};
}

class TcpSocket final : public Descriptor, public std::enable_shared_from_this<TcpSocket> {
 public:
  explicit TcpSocket(Process* owner) : owner_(owner) { TheNetwork().sockets[number_] = this; }
  ~TcpSocket() override { TheNetwork().sockets.erase(number_); }

  const Process* owner() const { return owner_; }
  bool established() const { return state_ == State::kEstablished; }
  const sockaddr_in& local() const { return local_; }
  const sockaddr_in& remote() const { return remote_; }
  int TakeError() { return std::exchange(error_, 0); }
  uint64_t bytes_received() const { return bytes_received_; }
  Nanos TimeSinceData() const { return Clock() - received_at_; }
  Nanos RoundTrip() const { return remote_host_ == nullptr ? 0 : 2 * Latency(); }

  void Bind(const sockaddr_in& address) { local_ = address; }

  int Listen() {
    if (!TheNetwork().listeners.emplace(ListenerKey(), this).second) return Fail(EADDRINUSE);
    state_ = State::kListening;
    return 0;
  }

  std::shared_ptr<TcpSocket> Accept() {
    if (backlog_.empty()) return nullptr;
    std::shared_ptr<TcpSocket> accepted = std::move(backlog_.front());
    backlog_.pop_front();
    return accepted;
  }

  // The two middle bytes of the address may hold the caller's process id, as AddressFor writes it.
  int Connect(const sockaddr_in& address) {
    const uint32_t ip = ntohl(address.sin_addr.s_addr);
    if (const int caller = static_cast<int>(ip >> 8 & 0xffff)) owner_ = FindProcess(caller);
    const bool loopback = ip >> 24 == kLoopbackNet;
    remote_host_ = loopback ? owner_->host : FindHost(static_cast<int>(ip & 0xff));
    if (remote_host_ == nullptr || (!loopback && ip >> 24 != kHostNet)) return Fail(ENETUNREACH);
    remote_ = address;
    const int port = kFirstEphemeralPort + static_cast<int>(number_ % kFirstEphemeralPort);
    local_ = AddressOf(ip >> 24, loopback ? 1 : owner_->host->number, port);
    state_ = State::kConnecting;
    if (owner_->alive()) Send(Packet::kConnect);
    return Fail(EINPROGRESS);
  }

  uint32_t Ready() const override {
    if (state_ == State::kListening) return backlog_.empty() ? 0U : EPOLLIN;
    if (state_ == State::kBroken)
      return EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLHUP | (error_ ? EPOLLERR : 0U);
    if (!established()) return 0;
    return (!inbox_.empty() || peer_done_ ? EPOLLIN : 0U) | (peer_done_ ? EPOLLRDHUP : 0U) |
           (peer_done_ && done_ ? EPOLLHUP : 0U) | (FreeWindowBytes() > 0 ? EPOLLOUT : 0U);
  }

  long Read(std::span<char> into, bool peek) override {
    if (inbox_.empty()) {
      if (error_ != 0) return Fail(TakeError());
      return peer_done_ || state_ == State::kBroken ? 0 : Fail(EAGAIN);
    }
    const size_t size = inbox_.copy(into.data(), into.size());
    if (peek) return static_cast<long>(size);
    ShowTraffic(/*is_request=*/true, {into.data(), size});
    const bool was_full = peer_ != nullptr && peer_->FreeWindowBytes() == 0;
    inbox_.erase(0, size);
    if (was_full) peer_->NotifyWaiters(EPOLLOUT);
    return static_cast<long>(size);
  }

  long Write(std::span<const iovec> pieces) override {
    if (state_ == State::kBroken || done_) return Fail(error_ != 0 ? TakeError() : EPIPE);
    if (!established() || FreeWindowBytes() == 0) return Fail(EAGAIN);
    std::string bytes;
    for (const iovec& piece : pieces) {
      bytes.append(static_cast<char*>(piece.iov_base),
                   std::min(piece.iov_len, FreeWindowBytes() - bytes.size()));
    }
    const size_t size = bytes.size();
    ShowTraffic(/*is_request=*/false, bytes);
    MixIntoDigest(size);
    unacknowledged_ += size;
    Send(Packet::kData, std::move(bytes));
    return static_cast<long>(size);
  }

  long Control(unsigned long request, int* value) override {
    if (request != SIOCOUTQ && request != SIOCINQ) return Fail(EINVAL);
    *value = static_cast<int>(request == SIOCOUTQ ? unacknowledged_ : inbox_.size());
    return 0;
  }

  void Shutdown(int how) {
    if (state_ == State::kListening) return Close();
    if (state_ == State::kConnecting) return Break(ECONNRESET);
    if (how != SHUT_RD && established() && !std::exchange(done_, true)) Send(Packet::kDone);
    peer_done_ = peer_done_ || how != SHUT_WR;
    NotifyWaiters(Ready());
  }

  void Close() override {
    if (state_ == State::kListening) TheNetwork().listeners.erase(ListenerKey());
    while (const auto unaccepted = Accept()) unaccepted->Reset();
    if (established() && !done_) Send(inbox_.empty() ? Packet::kDone : Packet::kReset);
    Break(0);
  }

  void Reset() {
    if (established()) Send(Packet::kReset);
    Break(ECONNRESET);
  }

  // Closes the socket because its machine has lost power. The peer notices only when it sends to
  // the rebooted machine.
  void CloseSilently() {
    outbox_.clear();
    backlog_.clear();
    if (state_ == State::kListening) return Close();
    Break(ECONNRESET);
  }

 private:
  enum class State { kNew, kListening, kConnecting, kEstablished, kBroken };
  struct Packet {
    enum Kind { kConnect, kAccept, kData, kDone, kReset };
    Kind kind;
    Nanos arrives_at;
    std::string bytes;
  };

  std::pair<const Host*, int> ListenerKey() const { return {owner_->host, ntohs(local_.sin_port)}; }

  // The sockets of a process that has ended belong to its host, which closes them.
  bool IsCutOff() const { return owner_->cut_off && owner_->alive(); }

  void ShowTraffic(bool is_request, std::string_view bytes) const {
    if (is_accepted_ && TheNetwork().observe != nullptr)
      TheNetwork().observe({owner_->host, ntohs(local_.sin_port), number_, is_request, bytes});
  }

  size_t FreeWindowBytes() const {
    return kWindowBytes - unacknowledged_ - (peer_ != nullptr ? peer_->inbox_.size() : 0);
  }

  Nanos Latency() const {
    if (remote_host_ == owner_->host) return kLoopbackTime;
    return kLoopbackTime +
           absl::ToInt64Nanoseconds(remote_host_->distance + owner_->host->distance);
  }

  void Break(int error) {
    if (std::exchange(state_, State::kBroken) == State::kBroken) return;
    error_ = error;
    inbox_.clear();
    NotifyWaiters(Ready());
  }

  void Send(Packet::Kind kind, std::string bytes = "") {
    const Nanos jitter = static_cast<Nanos>(Random() % static_cast<uint64_t>(Latency() / 4));
    sent_until_ = std::max(sent_until_, Clock());
    if (const int64_t rate = owner_->host->bytes_per_second; rate > 0 && remote_host_->runs_member)
      sent_until_ += std::ssize(bytes) * kSecond / rate;
    outbox_.push_back({kind, sent_until_ + Latency() + jitter, std::move(bytes)});
    if (!std::exchange(sending_, true)) SendAt(outbox_.front().arrives_at);
  }

  void SendAt(Nanos time) {
    ScheduleEvent(time, [self = shared_from_this()] { self->DeliverDue(); });
  }

  void DeliverDue() {
    while (!outbox_.empty()) {
      if (outbox_.front().arrives_at > Clock()) return SendAt(outbox_.front().arrives_at);
      // If only the return path is cut, one packet arrives, and the rest wait for its
      // acknowledgement.
      const bool awaits_ack = TheNetwork().cut[LinkOf(remote_host_, owner_->host)] &&
                              (lost_ack_ || outbox_.front().kind == Packet::kConnect);
      const bool is_cut = TheNetwork().cut[LinkOf(owner_->host, remote_host_)] || IsCutOff() ||
                          (peer_ != nullptr && peer_->IsCutOff());
      if (!remote_host_->up || is_cut || awaits_ack) {
        // Stop retransmitting for a connection that was closed before it was established.
        if (state_ == State::kBroken && peer_ == nullptr) break;
        resend_after_ = std::clamp(2 * resend_after_, kResendMin, kResendMax);
        return SendAt(Clock() + resend_after_);
      }
      resend_after_ = 0;
      lost_ack_ = TheNetwork().cut[LinkOf(remote_host_, owner_->host)];
      const Packet packet = std::move(outbox_.front());
      outbox_.pop_front();
      unacknowledged_ -= packet.bytes.size();
      packet.kind == Packet::kConnect ? ReachListener() : peer_->Receive(packet);
    }
    sending_ = false;
    // Two ends that are both finished would otherwise keep each other alive.
    if (state_ == State::kBroken && peer_ != nullptr && peer_->state_ == State::kBroken &&
        !peer_->sending_) {
      std::exchange(peer_, nullptr)->peer_ = nullptr;
    }
  }

  void ReachListener() {
    if (state_ != State::kConnecting) return;
    const auto found = TheNetwork().listeners.find({remote_host_, ntohs(remote_.sin_port)});
    if (found == TheNetwork().listeners.end()) return Break(ECONNREFUSED);
    TcpSocket* const listener = found->second;
    peer_ = std::make_shared<TcpSocket>(listener->owner_);
    peer_->peer_ = shared_from_this();
    peer_->remote_host_ = owner_->host;
    peer_->local_ = listener->local_;
    peer_->remote_ = local_;
    peer_->state_ = State::kEstablished;
    peer_->is_accepted_ = true;
    peer_->Send(Packet::kAccept);
    listener->backlog_.push_back(peer_);
    listener->NotifyWaiters(EPOLLIN);
  }

  void Receive(const Packet& packet) {
    if (packet.kind == Packet::kReset) return Break(ECONNRESET);
    if (state_ == State::kBroken) {
      if (packet.kind != Packet::kDone) Send(Packet::kReset);
      return;
    }
    state_ = State::kEstablished;
    inbox_ += packet.bytes;
    bytes_received_ += packet.bytes.size();
    if (!packet.bytes.empty()) received_at_ = Clock();
    peer_done_ = peer_done_ || packet.kind == Packet::kDone;
    NotifyWaiters(packet.kind == Packet::kData ? EPOLLIN : Ready());
  }

  const uint64_t number_ = ++TheNetwork().sockets_made;
  Process* owner_;
  State state_ = State::kNew;
  int error_ = 0;
  sockaddr_in local_ = AddressOf(0, 0, 0);
  sockaddr_in remote_ = {};
  const Host* remote_host_ = nullptr;
  std::shared_ptr<TcpSocket> peer_;
  std::deque<std::shared_ptr<TcpSocket>> backlog_;
  std::string inbox_;
  uint64_t bytes_received_ = 0;
  Nanos received_at_ = 0;
  std::deque<Packet> outbox_;
  size_t unacknowledged_ = 0;
  bool sending_ = false;  // Whether DeliverDue is scheduled.
  Nanos resend_after_ = 0;
  Nanos sent_until_ = 0;  // When the last packet has left the machine.
  bool is_accepted_ = false;
  bool lost_ack_ = false;
  bool done_ = false;  // Whether this end has finished sending.
  bool peer_done_ = false;
};

TcpSocket* FindSocket(int fd) {
  auto* const socket = dynamic_cast<TcpSocket*>(FindDescriptor(fd));
  if (socket == nullptr) errno = ENOTSOCK;
  return socket;
}

template <class Value>
int CopyOut(const Value& value, void* into, socklen_t* size) {
  if (into == nullptr) return 0;
  *size = std::min<socklen_t>(*size, sizeof(value));
  std::memcpy(into, &value, *size);
  return 0;
}

// Returns a copy of the list, because closing one socket can destroy others.
std::vector<std::shared_ptr<TcpSocket>> AllSockets() {
  std::vector<std::shared_ptr<TcpSocket>> all;
  for (const auto& [number, socket] : TheNetwork().sockets)
    all.push_back(socket->shared_from_this());
  return all;
}

}  // namespace

// The sockets' descriptors stay open, because gRPC's shared threads may still use them.
void CloseSocketsOf(const Process* process, bool silently) {
  for (const auto& socket : AllSockets()) {
    if (socket->owner() == process) silently ? socket->CloseSilently() : socket->Close();
  }
}

extern "C" {

int socket(int family, int type, int) noexcept {
  const bool is_stream = (type & ~(SOCK_NONBLOCK | SOCK_CLOEXEC)) == SOCK_STREAM;
  if (family != AF_INET || !is_stream) return Fail(EAFNOSUPPORT);
  return AddDescriptor(std::make_shared<TcpSocket>(ThisProcess()));
}

// Allows only numeric addresses. A name would go to the real resolver, and other flags would open a
// real netlink socket.
int getaddrinfo(const char* host, const char* service, const addrinfo* hints, addrinfo** result) {
  static auto* const original = Original<decltype(getaddrinfo)>("getaddrinfo");
  addrinfo numeric = hints != nullptr ? *hints : addrinfo{};
  numeric.ai_flags = (numeric.ai_flags & AI_PASSIVE) | AI_NUMERICHOST | AI_NUMERICSERV;
  numeric.ai_family = AF_INET;
  return original(host, service, &numeric, result);
}

int bind(int fd, const sockaddr* address, socklen_t) noexcept {
  FindSocket(fd)->Bind(*reinterpret_cast<const sockaddr_in*>(address));
  return 0;
}

int listen(int fd, int) noexcept { return FindSocket(fd)->Listen(); }

int connect(int fd, const sockaddr* address, socklen_t) {
  return FindSocket(fd)->Connect(*reinterpret_cast<const sockaddr_in*>(address));
}

int accept4(int fd, sockaddr* address, socklen_t* size, int) {
  std::shared_ptr<TcpSocket> accepted = FindSocket(fd)->Accept();
  if (accepted == nullptr) return Fail(EAGAIN);
  CopyOut(accepted->remote(), address, size);
  return AddDescriptor(std::move(accepted));
}

int shutdown(int fd, int how) noexcept {
  TcpSocket* const socket = FindSocket(fd);
  if (socket == nullptr) return -1;
  socket->Shutdown(how);
  return 0;
}

int getsockname(int fd, sockaddr* address, socklen_t* size) noexcept {
  const TcpSocket* const socket = FindSocket(fd);
  return socket == nullptr ? -1 : CopyOut(socket->local(), address, size);
}

int getpeername(int fd, sockaddr* address, socklen_t* size) noexcept {
  const TcpSocket* const socket = FindSocket(fd);
  if (socket == nullptr) return -1;
  return socket->established() ? CopyOut(socket->remote(), address, size) : Fail(ENOTCONN);
}

// gRPC reads back the options that it has enabled, so getsockopt reports them all as enabled.
int setsockopt(int fd, int level, int name, const void*, socklen_t) noexcept {
  if (level == IPPROTO_TCP && (name == TCP_INQ || name == TCP_USER_TIMEOUT))
    return Fail(ENOPROTOOPT);
  return FindSocket(fd) == nullptr ? -1 : 0;
}

int getsockopt(int fd, int level, int name, void* value, socklen_t* size) noexcept {
  TcpSocket* const socket = FindSocket(fd);
  if (socket == nullptr) return -1;
  if (level == SOL_SOCKET && name == SO_ERROR) return CopyOut(socket->TakeError(), value, size);
  if (level == IPPROTO_TCP && name == TCP_USER_TIMEOUT) return Fail(ENOPROTOOPT);
  if (level != IPPROTO_TCP || name != TCP_INFO) return CopyOut(1, value, size);
  // The C library's tcp_info ends before these counters of the kernel's.
  struct : tcp_info {
    uint64_t pacing_rate, max_pacing_rate, bytes_acknowledged, bytes_received;
  } info = {};
  static_assert(sizeof(info) == 136);
  info.tcpi_snd_mss = kSegmentBytes;
  info.tcpi_snd_cwnd = kWindowBytes / kSegmentBytes;
  info.tcpi_rtt = socket->RoundTrip() / 1000;
  info.tcpi_last_data_recv =
      static_cast<uint32_t>(std::min<Nanos>(socket->TimeSinceData() / 1'000'000, UINT32_MAX));
  info.bytes_received = socket->bytes_received();
  return CopyOut(info, value, size);
}

ssize_t recv(int fd, void* into, size_t size, int flags) {
  Descriptor* const socket = FindDescriptor(fd);
  if (socket == nullptr) return Fail(EBADF);
  return socket->Read({static_cast<char*>(into), size}, (flags & MSG_PEEK) != 0);
}

ssize_t recvmsg(int fd, msghdr* message, int flags) {
  if ((flags & MSG_ERRQUEUE) != 0) return Fail(EAGAIN);
  message->msg_controllen = 0;
  ssize_t total = 0;
  for (const iovec& piece : std::span(message->msg_iov, message->msg_iovlen)) {
    const ssize_t size = recv(fd, piece.iov_base, piece.iov_len, 0);
    if (size <= 0) return total > 0 ? total : size;
    total += size;
    if (static_cast<size_t>(size) < piece.iov_len) break;
  }
  return total;
}

ssize_t sendmsg(int fd, const msghdr* message, int) {
  Descriptor* const socket = FindDescriptor(fd);
  return socket == nullptr ? Fail(EBADF) : socket->Write({message->msg_iov, message->msg_iovlen});
}

ssize_t send(int fd, const void* bytes, size_t size, int) {
  const iovec piece = {const_cast<void*>(bytes), size};
  Descriptor* const socket = FindDescriptor(fd);
  return socket == nullptr ? Fail(EBADF) : socket->Write({&piece, 1});
}

}  // extern "C"

}  // namespace kernel

void SetLinkCut(const Host* from, const Host* to, bool cut) {
  kernel::TheNetwork().cut[kernel::LinkOf(from, to)] = cut && from != to;
}

void ObserveTraffic(void (*observe)(const Traffic&)) { kernel::TheNetwork().observe = observe; }

void HealLinks() { kernel::TheNetwork().cut.reset(); }

void ResetConnections(const Host* host) {
  for (const auto& socket : kernel::AllSockets()) {
    if (socket->owner()->host == host && socket->established()) socket->Reset();
  }
}

void ResetConnections(const Process* process) {
  for (const auto& socket : kernel::AllSockets()) {
    if (socket->owner() == process && socket->established()) socket->Reset();
  }
}

std::string AddressFor(const Process* caller, const Host* host, int port) {
  return fmt::format("{}.{}.{}.{}:{}", kernel::kHostNet, caller->id / 256, caller->id % 256,
                     host->number, port);
}

std::string LoopbackFor(const Process* caller, int port) {
  return fmt::format("{}.{}.{}.1:{}", kernel::kLoopbackNet, caller->id / 256, caller->id % 256,
                     port);
}

}  // namespace holdfast::simulation
