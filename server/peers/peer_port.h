// The listening port for other members. It accepts connections, performs the TLS handshake if there
// is one, and hands each connection to the messenger, which carries all calls between members.
#pragma once

#include <memory>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "wire/http/client_acceptor.h"
#include "wire/link/messenger.h"
#include "wire/net/url.h"

namespace holdfast::server {

struct PeerPort {
  static constexpr std::string_view kFlag = "listen-peer-urls";  // For error messages.

  // Listens on `urls` and starts to accept connections. `tls` is used for the https:// URLs, and
  // may be null only if there are none. `accepting` sets the limits on connections and the
  // timeouts, and Open fills in its connection handlers. The messenger must outlive the port.
  // Errors are those of ListenSockets::Open.
  static absl::StatusOr<PeerPort> Open(std::vector<Url> urls, Messenger* messenger,
                                       const std::shared_ptr<const TlsContext>& tls = nullptr,
                                       ClientAcceptor::Options accepting = {});

  std::vector<Url> bound;                    // The URLs, with the actual port in place of port 0.
  std::unique_ptr<ClientAcceptor> acceptor;  // Owns the listening sockets. Open has started it.
};

}  // namespace holdfast::server
