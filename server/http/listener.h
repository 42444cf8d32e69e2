// gRPC servers on sockets of our own: what a port for clients allows, and how its connections
// get there.
//
// gRPC alone would be content if one of several addresses behind a name could be bound, tells no
// reason, and stops listening for good when the process is out of descriptors once.
#pragma once

#include <grpcpp/grpcpp.h>

#include <memory>

#include "wire/client_acceptor.h"
#include "wire/connection_table.h"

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

}  // namespace holdfast::server
