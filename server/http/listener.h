// gRPC servers on sockets of our own: what a port for clients or for peers allows, and the plain
// way to open one.
//
// gRPC alone would be content if one of several addresses behind a name could be bound, tells no
// reason, and stops listening for good when the process is out of descriptors once.
#pragma once

#include <grpcpp/grpcpp.h>

#include <functional>
#include <memory>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "wire/client_acceptor.h"
#include "wire/connection_table.h"
#include "wire/listen_socket.h"
#include "wire/url.h"

namespace holdfast::server {

// What a request may be larger than --max-request-bytes, as etcd's: so that one a little too large
// gets etcd's own refusal.
inline constexpr size_t kMessageOverheadBytes = 512 * 1024;

// Limits and keepalive of a server for clients.
void ConfigureClientServer(size_t max_request_bytes, grpc::ServerBuilder* builder);

using GrpcAcceptor = grpc::experimental::ExternalConnectionAcceptor;
// The way for connections that were accepted here, instead of a port of the builder's.
std::unique_ptr<GrpcAcceptor> AddAccepted(grpc::ServerBuilder* builder);
// What ClientAcceptor does with them.
ClientAcceptor::Take GiveTo(GrpcAcceptor* acceptor, ConnectionTable* table);

// In the order of their creation; destroyed the other way round.
struct Listener {
  std::unique_ptr<ConnectionTable> connections;
  std::unique_ptr<GrpcAcceptor> grpc_acceptor;
  std::unique_ptr<grpc::Server> server;
  std::unique_ptr<ClientAcceptor> acceptor;
  std::vector<Url> bound;  // port 0 replaced

  // Nobody gets in any more; calls under way are cut. Idempotent.
  void Shutdown();
};
struct ListenerOptions {
  std::string_view flag;
  std::vector<Url> urls;
  std::vector<grpc::Service*> services;  // outlive the listener
  // What the peers' transport asks of the server (PeerTransport::ConfigureServer).
  std::function<void(grpc::ServerBuilder*)> configure_peers = nullptr;
  // How connections are accepted; who gets them is filled in.
  ClientAcceptor::Options accepting = {};
};
// The port for other members. That for clients: server/http/client_port.h.
absl::StatusOr<Listener> Listen(const ListenerOptions& options);

}  // namespace holdfast::server
