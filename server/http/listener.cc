#include "server/http/listener.h"

#include <grpcpp/resource_quota.h>

#include <climits>
#include <utility>

#include "wire/grpc/deadline.h"

namespace holdfast::server {
namespace {

// A client that has more calls open on one connection waits in its own queue.
constexpr int kStreamsPerConnectionMax = 10'000;
// Of all clients' messages together; beyond it gRPC slows reading down.
constexpr size_t kClientMessagesBytesMax = size_t{512} << 20;
// etcd's --grpc-keepalive-min-time.
constexpr int kClientPingMinMs = 5'000;
// Some calls between members keep a thread until they are answered.
constexpr int kPeerThreadsMax = 128;

void ConfigurePeerServer(grpc::ServerBuilder* builder) {
  builder->SetMaxSendMessageSize(INT_MAX);
  grpc::ResourceQuota quota("peers");
  quota.SetMaxThreads(kPeerThreadsMax);
  builder->SetResourceQuota(quota);
}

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

void Listener::Shutdown() {
  if (acceptor != nullptr) acceptor->Stop();
  if (server != nullptr) server->Shutdown(GrpcDeadline(absl::ZeroDuration()));
}

absl::StatusOr<Listener> Listen(const ListenerOptions& options) {
  Listener listener;
  listener.connections = std::make_unique<ConnectionTable>();
  listener.bound = options.urls;
  std::vector<ClientAcceptor::Port> ports;
  for (Url& url : listener.bound) {
    absl::StatusOr<ListenSockets> sockets = ListenSockets::Open(options.flag, &url);
    if (!sockets.ok()) return sockets.status();
    ports.push_back({.sockets = *std::move(sockets)});
  }
  grpc::ServerBuilder builder;
  ConfigurePeerServer(&builder);
  if (options.configure_peers) options.configure_peers(&builder);
  std::vector<std::unique_ptr<grpc::experimental::ServerInterceptorFactoryInterface>> creators;
  creators.push_back(listener.connections->NewInterceptorFactory());
  builder.experimental().SetInterceptorCreators(std::move(creators));
  for (grpc::Service* service : options.services) builder.RegisterService(service);
  listener.grpc_acceptor = AddAccepted(&builder);
  listener.server = builder.BuildAndStart();
  if (listener.server == nullptr) return absl::InternalError("gRPC could not start its server");

  ClientAcceptor::Options accepting = options.accepting;
  accepting.on_http2 = GiveTo(listener.grpc_acceptor.get(), listener.connections.get());
  accepting.on_http1 = [](Socket /*closed*/) {};
  accepting.http2_connections = listener.connections.get();
  absl::StatusOr<std::unique_ptr<ClientAcceptor>> acceptor =
      ClientAcceptor::Start(accepting, std::move(ports));
  if (!acceptor.ok()) return acceptor.status();
  listener.acceptor = *std::move(acceptor);
  return listener;
}

}  // namespace holdfast::server
