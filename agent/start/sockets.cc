#include "agent/start/sockets.h"

#include <fcntl.h>
#include <netdb.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <memory>
#include <utility>

#include <fmt/format.h>

#include "absl/strings/str_replace.h"
#include "agent/start/inheritance.h"
#include "base/strings.h"

namespace holdfast::agent {
namespace {

constexpr timeval kFetchTimeMax = {.tv_sec = 5, .tv_usec = 0};
constexpr size_t kPageBytesMax = size_t{16} << 20;

struct Address {
  sockaddr_storage storage{};
  socklen_t size = sizeof(storage);

  const sockaddr* get() const { return reinterpret_cast<const sockaddr*>(&storage); }
};

Address OfPath(const std::string& path) {
  Address address;
  auto& unix_address = reinterpret_cast<sockaddr_un&>(address.storage);
  unix_address.sun_family = AF_UNIX;
  path.copy(unix_address.sun_path, sizeof(unix_address.sun_path) - 1);
  address.size = sizeof(unix_address);
  return address;
}

// Converts a socket address to the form in which the configuration names a listener.
ListenerConfig ListenerAt(const Address& address) {
  ListenerConfig bound;
  if (address.storage.ss_family == AF_UNIX) {
    const auto& path = reinterpret_cast<const sockaddr_un&>(address.storage).sun_path;
    bound.path.assign(path, strnlen(path, sizeof(path)));
    return bound;
  }
  std::array<char, NI_MAXHOST> host{};
  std::array<char, NI_MAXSERV> port{};
  getnameinfo(address.get(), address.size, host.data(), host.size(), port.data(), port.size(),
              NI_NUMERICHOST | NI_NUMERICSERV);
  bound.url = {.host = host.data(),
               .port = static_cast<uint16_t>(strtoul(port.data(), nullptr, 10))};
  return bound;
}

ListenerConfig ListenerAt(const base::OwnedFd& socket) {
  Address address;
  getsockname(socket.get(), reinterpret_cast<sockaddr*>(&address.storage), &address.size);
  return ListenerAt(address);
}

std::vector<Address> AddressesOf(const ListenerConfig& listener) {
  if (listener.is_unix()) return {OfPath(listener.path)};
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  const std::string port = std::to_string(listener.url.port);
  if (getaddrinfo(listener.url.host.c_str(), port.c_str(), &hints, &found) != 0) return {};
  std::vector<Address> addresses;
  for (const addrinfo* one = found; one != nullptr; one = one->ai_next) {
    addresses.push_back({.size = one->ai_addrlen});
    std::memcpy(&addresses.back().storage, one->ai_addr, one->ai_addrlen);
  }
  freeaddrinfo(found);
  return addresses;
}

bool MatchesListener(const ListenerConfig& bound, const ListenerConfig& listener) {
  if (bound.is_unix() || listener.is_unix()) return bound.path == listener.path;
  if (bound.url.port != listener.url.port) return false;
  if (listener.url.IsWildcard()) return bound.url.IsWildcard();
  return std::ranges::any_of(AddressesOf(listener), [&bound](const Address& one) {
    return ListenerAt(one).url == bound.url;
  });
}

// On failure, returns an invalid descriptor and sets errno.
base::OwnedFd Connect(const Address& address) {
  base::OwnedFd socket_fd(socket(address.storage.ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0));
  setsockopt(socket_fd.get(), SOL_SOCKET, SO_RCVTIMEO, &kFetchTimeMax, sizeof(kFetchTimeMax));
  setsockopt(socket_fd.get(), SOL_SOCKET, SO_SNDTIMEO, &kFetchTimeMax, sizeof(kFetchTimeMax));
  return connect(socket_fd.get(), address.get(), address.size) == 0 ? std::move(socket_fd)
                                                                    : base::OwnedFd();
}

absl::Status CannotListen(const ListenerConfig& listener, std::string_view why) {
  return absl::FailedPreconditionError(
      fmt::format("cannot listen on {}: {}", listener.Address(), why));
}

absl::Status SetAccess(const ListenerConfig& listener, std::optional<mode_t> mode,
                       std::optional<gid_t> group) {
  const char* const path = listener.path.c_str();
  if (group.has_value() && chown(path, static_cast<uid_t>(-1), *group) != 0) {
    return CannotListen(listener, fmt::format("its group cannot be set: {}", strerror(errno)));
  }
  if (mode.has_value() && chmod(path, *mode) != 0) {
    return CannotListen(listener, fmt::format("its mode cannot be set: {}", strerror(errno)));
  }
  return absl::OkStatus();
}

// Sets the socket's mode and group, including the defaults, so that a setting that was removed from
// the configuration no longer applies.
absl::Status SetAllAccess(const ListenerConfig& listener) {
  return SetAccess(listener, listener.mode.value_or(ListenerConfig::kDefaultMode),
                   listener.group.value_or(getegid()));
}

absl::StatusOr<server::ListenSockets> OpenUnix(const ListenerConfig& listener) {
  const Address address = OfPath(listener.path);
  if (struct stat info = {}; lstat(listener.path.c_str(), &info) == 0) {
    if (!S_ISSOCK(info.st_mode))
      return CannotListen(listener, "the path exists and is not a socket");
    if (Connect(address).valid()) return CannotListen(listener, "another process listens there");
    if (errno == ECONNREFUSED) unlink(listener.path.c_str());  // Its process has exited.
  }
  base::OwnedFd socket_fd(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  if (bind(socket_fd.get(), address.get(), address.size) != 0) {
    return CannotListen(listener,
                        errno == ENOENT ? "its directory does not exist" : strerror(errno));
  }
  // Set the permissions before any client can connect.
  absl::Status status = SetAllAccess(listener);
  if (!status.ok()) return status;
  if (listen(socket_fd.get(), SOMAXCONN) != 0) return CannotListen(listener, strerror(errno));
  return server::ListenSockets({socket_fd.Release()});
}

absl::StatusOr<server::ListenSockets> OpenTcp(const ListenerConfig& listener) {
  server::Url url = listener.url;
  absl::StatusOr<server::ListenSockets> sockets = server::ListenSockets::Open("listen", &url);
  if (sockets.ok()) return sockets;
  return absl::Status(sockets.status().code(), absl::StrReplaceAll(sockets.status().message(),
                                                                   {{"--listen", "\"listen\""}}));
}

// Returns true if this user owns the listener's unix socket, which is not so if a service manager
// created it.
bool OwnsSocketFile(const ListenerConfig& listener) {
  struct stat info = {};
  return listener.is_unix() && stat(listener.path.c_str(), &info) == 0 && info.st_uid == geteuid();
}

}  // namespace

absl::StatusOr<std::vector<server::ListenSockets>> OpenSockets(
    const std::vector<ListenerConfig>& listeners, std::vector<base::OwnedFd> given,
    bool by_predecessor, bool managed) {
  std::vector<std::vector<int>> inherited(listeners.size());
  for (base::OwnedFd& socket : given) {
    const ListenerConfig bound = ListenerAt(socket);
    const auto its = std::ranges::find_if(listeners, std::bind_front(MatchesListener, bound));
    if (its != listeners.end()) {
      fcntl(socket.get(), F_SETFL, fcntl(socket.get(), F_GETFL) | O_NONBLOCK);
      inherited[its - listeners.begin()].push_back(socket.Release());
    } else if (!by_predecessor || IsFromServiceManager(socket)) {
      return absl::FailedPreconditionError(fmt::format(
          "the service manager passed a socket on {}, which is not in \"listen\": add it there",
          bound.Address()));
    }
  }
  std::vector<server::ListenSockets> all;
  for (size_t i = 0; i < listeners.size(); ++i) {
    const ListenerConfig& listener = listeners[i];
    absl::StatusOr<server::ListenSockets> sockets = server::ListenSockets(inherited[i]);
    if (inherited[i].empty()) {
      sockets = listener.is_unix() ? OpenUnix(listener) : OpenTcp(listener);
    } else if (by_predecessor && OwnsSocketFile(listener)) {
      absl::Status status =
          managed ? SetAccess(listener, listener.mode, listener.group) : SetAllAccess(listener);
      if (!status.ok()) return status;
    }
    if (!sockets.ok()) return sockets.status();
    all.push_back(*std::move(sockets));
  }
  return all;
}

absl::StatusOr<std::string> FetchPage(const ListenerConfig& listener, const std::string& path) {
  base::OwnedFd socket;
  for (const Address& address : AddressesOf(listener)) {
    if (!socket.valid()) socket = Connect(address);
  }
  if (!socket.valid()) return absl::UnavailableError(strerror(errno));
  const absl::Status sent =
      base::WriteAll(socket.get(), fmt::format("GET {} HTTP/1.0\r\n\r\n", path));
  if (!sent.ok()) return sent;
  std::string response;
  std::array<char, 4096> piece{};
  for (ssize_t count = 1; count > 0 && response.size() < kPageBytesMax;) {
    count = read(socket.get(), piece.data(), piece.size());
    response.append(piece.data(), std::max<ssize_t>(count, 0));
  }
  const std::string_view status_line = std::string_view(response).substr(0, response.find('\r'));
  const size_t body = response.find("\r\n\r\n");
  if (body != std::string::npos && status_line.ends_with(" 200 OK"))
    return response.substr(body + 4);
  return absl::UnavailableError(response.empty() ? "no response" : base::Printable(status_line));
}

}  // namespace holdfast::agent
