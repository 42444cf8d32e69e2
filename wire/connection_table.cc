#include "wire/connection_table.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <grpcpp/grpcpp.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <cstring>
#include <string>
#include <utility>

namespace holdfast::server {
namespace {

constexpr std::array<uint8_t, 12> kMappedPrefix = {0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff};

void SetIpv4(const in_addr& from, std::array<uint8_t, 16>* host) {
  std::copy(kMappedPrefix.begin(), kMappedPrefix.end(), host->begin());
  std::memcpy(host->data() + kMappedPrefix.size(), &from, sizeof(from));
}

void Cut(std::string_view what, std::string* text) {
  for (size_t at = text->find(what); at != std::string::npos; at = text->find(what)) {
    text->erase(at, what.size());
  }
}

// Never given twice while the machine is up; 0: not a socket, or none that is open.
uint64_t CookieOf(int fd) {
  uint64_t cookie = 0;
  socklen_t length = sizeof(cookie);
  return getsockopt(fd, SOL_SOCKET, SO_COOKIE, &cookie, &length) == 0 ? cookie : 0;
}

// Both directions end. A descriptor of our own holds the socket meanwhile: between a look at the
// number and its use gRPC might close it, and somebody else get it.
bool ShutDown(int fd, uint64_t cookie) {
  const int own = fcntl(fd, F_DUPFD_CLOEXEC, 0);
  if (own < 0) return false;
  const bool same = CookieOf(own) == cookie;
  if (same) shutdown(own, SHUT_RDWR);
  close(own);
  return same;
}

}  // namespace

std::optional<RemoteAddress> RemoteAddress::Parse(std::string_view peer) {
  const size_t scheme_end = peer.find(':');
  const size_t port_begin = peer.rfind(':');
  if (scheme_end == port_begin) return std::nullopt;
  RemoteAddress result;
  const std::string_view port = peer.substr(port_begin + 1);
  if (std::from_chars(port.data(), port.data() + port.size(), result.port).ec != std::errc()) {
    return std::nullopt;
  }
  std::string host(peer.substr(scheme_end + 1, port_begin - scheme_end - 1));
  if (peer.starts_with("ipv4:")) {
    in_addr address{};
    if (inet_pton(AF_INET, host.c_str(), &address) != 1) return std::nullopt;
    SetIpv4(address, &result.host);
    return result;
  }
  if (!peer.starts_with("ipv6:")) return std::nullopt;
  for (const std::string_view bracket : {"%5B", "%5D", "[", "]"}) Cut(bracket, &host);
  // The zone of a link-local address.
  host.resize(std::min(host.size(), host.find('%')));
  if (inet_pton(AF_INET6, host.c_str(), result.host.data()) != 1) return std::nullopt;
  return result;
}

std::optional<RemoteAddress> RemoteAddress::Of(int fd) {
  sockaddr_storage address{};
  socklen_t length = sizeof(address);
  if (getpeername(fd, reinterpret_cast<sockaddr*>(&address), &length) != 0) return std::nullopt;
  RemoteAddress result;
  if (address.ss_family == AF_INET) {
    const auto& v4 = reinterpret_cast<const sockaddr_in&>(address);
    SetIpv4(v4.sin_addr, &result.host);
    result.port = ntohs(v4.sin_port);
    return result;
  }
  if (address.ss_family != AF_INET6) return std::nullopt;
  const auto& v6 = reinterpret_cast<const sockaddr_in6&>(address);
  std::memcpy(result.host.data(), &v6.sin6_addr, result.host.size());
  result.port = ntohs(v6.sin6_port);
  return result;
}

// Lives as long as its call.
class ConnectionTable::Call : public grpc::experimental::Interceptor {
 public:
  Call(ConnectionTable* table, Callers::iterator caller) : table_(table), caller_(caller) {}
  ~Call() override { table_->EndCall(caller_); }
  void Intercept(grpc::experimental::InterceptorBatchMethods* batch) override { batch->Proceed(); }

 private:
  ConnectionTable* const table_;
  const Callers::iterator caller_;
};

class ConnectionTable::Factory : public grpc::experimental::ServerInterceptorFactoryInterface {
 public:
  explicit Factory(ConnectionTable* table) : table_(table) {}
  grpc::experimental::Interceptor* CreateServerInterceptor(
      grpc::experimental::ServerRpcInfo* info) override {
    const auto address = RemoteAddress::Parse(info->server_context()->peer());
    if (!address.has_value()) return nullptr;  // from this process
    const auto caller = table_->BeginCall(*address);
    return caller.has_value() ? new Call(table_, *caller) : nullptr;
  }

 private:
  ConnectionTable* const table_;
};

std::unique_ptr<grpc::experimental::ServerInterceptorFactoryInterface>
ConnectionTable::NewInterceptorFactory() {
  return std::make_unique<Factory>(this);
}

void ConnectionTable::Add(int fd, Clock::time_point now) {
  const std::optional<RemoteAddress> address = RemoteAddress::Of(fd);
  if (!address.has_value()) return;  // has left already
  const Socket socket = {.fd = fd, .cookie = CookieOf(fd)};
  const std::lock_guard lock(mutex_);
  ForgetSocket(fd);
  auto [found, is_new] = by_address_.try_emplace(*address);
  if (is_new) {
    idle_.push_back({.address = *address, .sockets = {}, .calls = 0, .idle_since = now});
    found->second = std::prev(idle_.end());
  }
  const Callers::iterator caller = found->second;
  if (caller->calls == 0) {
    caller->idle_since = now;
    idle_.splice(idle_.end(), idle_, caller);
  }
  caller->sockets.push_back(socket);
  by_fd_[fd] = caller;
}

std::optional<ConnectionTable::Clock::time_point> ConnectionTable::idle_since() {
  const std::lock_guard lock(mutex_);
  return idle_.empty() ? std::nullopt : std::optional(idle_.front().idle_since);
}

bool ConnectionTable::CloseIdlest() {
  const std::lock_guard lock(mutex_);
  bool closed = false;
  while (!closed && !idle_.empty()) {
    for (const Socket& socket : idle_.front().sockets) {
      closed = ShutDown(socket.fd, socket.cookie) || closed;
    }
    Remove(idle_.begin());
  }
  return closed;
}

size_t ConnectionTable::Count() {
  const std::lock_guard lock(mutex_);
  std::vector<int> ended;
  for (const auto& [fd, caller] : by_fd_) {
    const auto is_this = [fd = fd](const Socket& socket) { return socket.fd == fd; };
    const auto socket = std::ranges::find_if(caller->sockets, is_this);
    if (CookieOf(fd) != socket->cookie) ended.push_back(fd);
  }
  for (const int fd : ended) ForgetSocket(fd);
  return by_fd_.size();
}

std::optional<ConnectionTable::Callers::iterator> ConnectionTable::BeginCall(
    const RemoteAddress& address) {
  const std::lock_guard lock(mutex_);
  const auto found = by_address_.find(address);
  if (found == by_address_.end()) return std::nullopt;
  const Callers::iterator caller = found->second;
  if (caller->calls++ == 0) busy_.splice(busy_.end(), idle_, caller);
  return caller;
}

void ConnectionTable::EndCall(Callers::iterator caller) {
  const std::lock_guard lock(mutex_);
  if (--caller->calls > 0) return;
  caller->idle_since = Clock::now();
  idle_.splice(idle_.end(), busy_, caller);
  if (caller->sockets.empty()) Remove(caller);
}

void ConnectionTable::ForgetSocket(int fd) {
  const auto found = by_fd_.find(fd);
  if (found == by_fd_.end()) return;
  const Callers::iterator caller = found->second;
  by_fd_.erase(found);
  std::erase_if(caller->sockets, [fd](const Socket& socket) { return socket.fd == fd; });
  // With calls still ending it goes when they have.
  if (caller->sockets.empty() && caller->calls == 0) Remove(caller);
}

void ConnectionTable::Remove(Callers::iterator caller) {
  for (const Socket& socket : caller->sockets) by_fd_.erase(socket.fd);
  by_address_.erase(caller->address);
  idle_.erase(caller);
}

}  // namespace holdfast::server
