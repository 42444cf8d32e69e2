#include "wire/link/connector.h"

#include <fmt/format.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/epoll.h>

#include <cerrno>
#include <cstring>

#include "absl/strings/cord.h"
#include "base/runtime.h"
#include "base/strings.h"
#include "wire/link/limits.h"
#include "wire/net/host_names.h"

namespace holdfast::server {

constexpr char kTlsMismatchPayload[] = "holdfast/barred";

absl::Status TlsMismatchError(std::string_view why) {
  absl::Status status = absl::UnavailableError(base::ToAbsl(why));
  status.SetPayload(kTlsMismatchPayload, absl::Cord());
  return status;
}

bool IsTlsMismatch(const absl::Status& status) {
  return status.GetPayload(kTlsMismatchPayload).has_value();
}

Connector::Addresses Connector::LookUp(const Url& url) {
  Addresses addresses = SocketAddressesOf(url);
  if (addresses.ok()) return addresses;
  return absl::UnavailableError(
      fmt::format("cannot look up {}: {}", url.host, base::Message(addresses.status())));
}

void Connector::Connect(const Url& url, Done done) {
  attempts_.push_back({url, std::move(done), loop_->now() + PeerLimits::kDnsTimeout});
  if (base::IsNumericHost(url.host)) return OnAddresses(url, LookUp(url));
  // The result of a slow lookup is used by whichever attempts are waiting when it arrives.
  if (!looking_up_.insert(url.ToString()).second) return;
  base::Runtime::System()->Run("hf-lookup", [this, loop = loop_, url] {
    loop->Post([this, url, addresses = LookUp(url)] { OnAddresses(url, addresses); });
  });
}

void Connector::OnAddresses(const Url& url, const Addresses& addresses) {
  looking_up_.erase(url.ToString());
  for (auto next = attempts_.begin(); next != attempts_.end();) {
    const AttemptIterator attempt = next++;
    if (attempt->url != url || attempt->socket.fd() >= 0) continue;
    if (addresses.ok()) attempt->untried.assign(addresses->rbegin(), addresses->rend());
    TryNext(attempt, std::string(addresses.status().message()));
  }
}

void Connector::TryNext(AttemptIterator attempt, std::string why) {
  loop_->Forget(attempt->socket.fd());
  while (!attempt->untried.empty()) {
    const sockaddr_storage address = attempt->untried.back();
    attempt->untried.pop_back();
    const int fd = socket(address.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    attempt->socket = Socket(fd);
    attempt->deadline = loop_->now() + PeerLimits::kConnectTimeout;
    const int on = 1;
    if (fd >= 0 && setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on)) == 0 &&
        (connect(fd, reinterpret_cast<const sockaddr*>(&address), sizeof(address)) == 0 ||
         errno == EINPROGRESS) &&
        loop_->Watch(fd, EPOLLIN | EPOLLOUT | EPOLLET,
                     [this, attempt](uint32_t) { OnEvent(attempt); })) {
      return;
    }
    why = fmt::format("cannot connect: {}", strerror(errno));
  }
  End(attempt, absl::UnavailableError(why));
}

void Connector::OnEvent(AttemptIterator attempt) {
  Socket& socket = attempt->socket;
  if (!socket.tls()) {
    int error = 0;
    socklen_t size = sizeof(error);
    getsockopt(socket.fd(), SOL_SOCKET, SO_ERROR, &error, &size);
    if (error != 0) return TryNext(attempt, fmt::format("cannot connect: {}", strerror(error)));
    if (!attempt->url.tls) return End(attempt, absl::OkStatus());
    if (tls_ == nullptr) {
      return End(attempt,
                 TlsMismatchError("this member has no TLS for its peers: start it with an https:// "
                                  "URL in --listen-peer-urls, and --peer-cert-file, "
                                  "--peer-key-file and --peer-trusted-ca-file"));
    }
    if (!socket.BeginTlsTo(tls_, attempt->url.host)) return TryNext(attempt, "cannot start TLS");
    attempt->deadline = loop_->now() + PeerLimits::kTlsHandshakeTimeout;
  }
  const absl::StatusOr<bool> done = socket.Handshake();
  if (!done.ok()) {
    const std::string why = fmt::format("TLS: {}", base::Message(done.status()));
    // A proxy in front of a member that is down just closes the connection.
    End(attempt,
        absl::IsCancelled(done.status()) ? absl::UnavailableError(why) : TlsMismatchError(why));
  } else if (*done) {
    End(attempt, absl::OkStatus());
  }
}

void Connector::Sweep() {
  for (auto next = attempts_.begin(); next != attempts_.end();) {
    const AttemptIterator attempt = next++;
    if (loop_->now() < attempt->deadline) continue;
    TryNext(attempt, attempt->socket.tls() ? "TLS: the handshake timed out"
                     : attempt->socket.fd() < 0
                         ? fmt::format("cannot look up {} in time", attempt->url.host)
                         : "cannot connect: no answer in time");
  }
}

void Connector::End(AttemptIterator attempt, const absl::Status& status) {
  loop_->Forget(attempt->socket.fd());
  Attempt ended = std::move(*attempt);
  attempts_.erase(attempt);
  status.ok() ? ended.done(std::move(ended.socket)) : ended.done(status);
}

}  // namespace holdfast::server
