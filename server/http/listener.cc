#include "server/http/listener.h"

#include <grpcpp/resource_quota.h>

#include <climits>

namespace holdfast::server {
namespace {

// A client that has more calls open on one connection waits in its own queue.
constexpr int kStreamsPerConnectionMax = 10'000;
// Of all clients' messages together; beyond it gRPC slows reading down.
constexpr size_t kClientMessagesBytesMax = size_t{512} << 20;
// etcd's --grpc-keepalive-min-time.
constexpr int kClientPingMinMs = 5'000;

}  // namespace

void ConfigureClientServer(size_t max_request_bytes, grpc::ServerBuilder* builder) {
  builder->SetMaxSendMessageSize(INT_MAX);
  builder->SetMaxReceiveMessageSize(static_cast<int>(max_request_bytes + kMessageOverheadBytes));
  builder->AddChannelArgument(GRPC_ARG_MAX_CONCURRENT_STREAMS, kStreamsPerConnectionMax);
  builder->AddChannelArgument(GRPC_ARG_HTTP2_MIN_RECV_PING_INTERVAL_WITHOUT_DATA_MS,
                              kClientPingMinMs);
  // Clients that only watch, or wait, may ping too.
  builder->AddChannelArgument(GRPC_ARG_KEEPALIVE_PERMIT_WITHOUT_CALLS, 1);
  grpc::ResourceQuota quota("clients");
  quota.Resize(kClientMessagesBytesMax);
  builder->SetResourceQuota(quota);
}

std::unique_ptr<GrpcAcceptor> AddAccepted(grpc::ServerBuilder* builder) {
  return builder->experimental().AddExternalConnectionAcceptor(
      grpc::ServerBuilder::experimental_type::ExternalConnectionType::FROM_FD,
      grpc::InsecureServerCredentials());
}

ClientAcceptor::Take GiveTo(GrpcAcceptor* acceptor, ConnectionTable* table) {
  return [acceptor, table](Socket socket) {
    GrpcAcceptor::NewConnectionParameters connection;
    connection.fd = socket.Release();
    table->Add(connection.fd);
    acceptor->HandleNewConnection(&connection);
  };
}

}  // namespace holdfast::server
