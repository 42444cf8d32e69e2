#include "server/peers/peer_port.h"

#include <utility>

#include "base/check.h"

namespace holdfast::server {

absl::StatusOr<PeerPort> PeerPort::Open(std::vector<Url> urls, Messenger* messenger,
                                        const std::shared_ptr<const TlsContext>& tls,
                                        ClientAcceptor::Options accepting) {
  std::vector<ClientAcceptor::Port> ports;
  for (Url& url : urls) {
    CHECK(!url.tls || tls != nullptr);
    absl::StatusOr<ListenSockets> sockets = ListenSockets::Open(kFlag, &url);
    if (!sockets.ok()) return sockets.status();
    ports.push_back({.sockets = *std::move(sockets), .tls = url.tls ? tls : nullptr});
  }
  // A member's handshake begins with the HTTP/2 preface (Peers N1).
  accepting.on_http2 = [messenger](Socket socket) { messenger->Accept(std::move(socket)); };
  accepting.on_http1 = [](Socket /*closed*/) {};
  accepting.http2_connections = messenger;
  accepting.who = "members and unauthenticated clients on the peer port";
  absl::StatusOr<std::unique_ptr<ClientAcceptor>> acceptor =
      ClientAcceptor::Start(accepting, std::move(ports));
  if (!acceptor.ok()) return acceptor.status();
  return PeerPort{std::move(urls), *std::move(acceptor)};
}

}  // namespace holdfast::server
