// The port for other members: accepts, shakes hands, and gives each connection to the messenger.
#pragma once

#include <memory>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "wire/client_acceptor.h"
#include "wire/link/messenger.h"
#include "wire/url.h"

namespace holdfast::server {

struct PeerPort {
  static constexpr std::string_view kFlag = "listen-peer-urls";

  // `tls`: for the https:// URLs. Who gets the connections is filled into `accepting`. The
  // messenger outlives the port. Errors as ListenSockets::Open.
  static absl::StatusOr<PeerPort> Open(std::vector<Url> urls, Messenger* messenger,
                                       const std::shared_ptr<const TlsContext>& tls = nullptr,
                                       ClientAcceptor::Options accepting = {});

  std::vector<Url> bound;  // port 0 replaced
  std::unique_ptr<ClientAcceptor> acceptor;
};

}  // namespace holdfast::server
