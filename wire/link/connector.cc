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
#include "wire/host_names.h"
#include "wire/link/limits.h"

namespace holdfast::server {

constexpr char kBarredPayload[] = "holdfast/barred";

absl::Status BarredError(std::string_view why) {
  absl::Status status = absl::UnavailableError(base::ToAbsl(why));
  status.SetPayload(kBarredPayload, absl::Cord());
  return status;
}

bool IsBarred(const absl::Status& status) { return status.GetPayload(kBarredPayload).has_value(); }

Connector::Addresses Connector::LookUp(const Url& url) {
  Addresses addresses = SocketAddressesOf(url);
  if (addresses.ok()) return addresses;
  return absl::UnavailableError(
      fmt::format("cannot look up {}: {}", url.host, base::Message(addresses.status())));
}

void Connector::Connect(const Url& url, Done done) {
  attempts_.push_back({url, std::move(done), loop_->now() + LinkLimits::kLookUp});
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
    const One one = next++;
    if (one->url != url || one->socket.fd() >= 0) continue;
    if (addresses.ok()) one->untried.assign(addresses->rbegin(), addresses->rend());
    TryNext(one, std::string(addresses.status().message()));
  }
}

void Connector::TryNext(One one, std::string why) {
  loop_->Forget(one->socket.fd());
  while (!one->untried.empty()) {
    const sockaddr_storage address = one->untried.back();
    one->untried.pop_back();
    const int fd = socket(address.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    one->socket = Socket(fd);
    one->give_up = loop_->now() + LinkLimits::kConnect;
    const int on = 1;
    if (fd >= 0 && setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on)) == 0 &&
        (connect(fd, reinterpret_cast<const sockaddr*>(&address), sizeof(address)) == 0 ||
         errno == EINPROGRESS) &&
        loop_->Watch(fd, EPOLLIN | EPOLLOUT | EPOLLET, [this, one](uint32_t) { OnEvent(one); })) {
      return;
    }
    why = fmt::format("cannot connect: {}", strerror(errno));
  }
  End(one, absl::UnavailableError(why));
}

void Connector::OnEvent(One one) {
  Socket& socket = one->socket;
  if (!socket.tls()) {
    int error = 0;
    socklen_t size = sizeof(error);
    getsockopt(socket.fd(), SOL_SOCKET, SO_ERROR, &error, &size);
    if (error != 0) return TryNext(one, fmt::format("cannot connect: {}", strerror(error)));
    if (!one->url.tls) return End(one, absl::OkStatus());
    if (tls_ == nullptr) {
      return End(one, BarredError("this member has no TLS for its peers: start it with an https:// "
                                  "URL in --listen-peer-urls, and --peer-cert-file, "
                                  "--peer-key-file and --peer-trusted-ca-file"));
    }
    if (!socket.BeginTlsTo(tls_, one->url.host)) return TryNext(one, "cannot start TLS");
    one->give_up = loop_->now() + LinkLimits::kHandshake;
  }
  const absl::StatusOr<bool> done = socket.Handshake();
  if (!done.ok()) {
    const std::string why = fmt::format("TLS: {}", base::Message(done.status()));
    // A proxy in front of a member that is down just closes the connection.
    End(one, absl::IsCancelled(done.status()) ? absl::UnavailableError(why) : BarredError(why));
  } else if (*done) {
    End(one, absl::OkStatus());
  }
}

void Connector::Sweep() {
  for (auto next = attempts_.begin(); next != attempts_.end();) {
    const One one = next++;
    if (loop_->now() < one->give_up) continue;
    TryNext(one, one->socket.tls()      ? "TLS: the handshake timed out"
                 : one->socket.fd() < 0 ? fmt::format("cannot look up {} in time", one->url.host)
                                        : "cannot connect: no answer in time");
  }
}

void Connector::End(One one, const absl::Status& status) {
  loop_->Forget(one->socket.fd());
  Attempt ended = std::move(*one);
  attempts_.erase(one);
  status.ok() ? ended.done(std::move(ended.socket)) : ended.done(status);
}

}  // namespace holdfast::server
