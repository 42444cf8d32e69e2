// A gRPC server for tests. It serves RpcServices on a loopback port, with the same HTTP/2 server
// that members and agents use.
#pragma once

#include <grpc/grpc.h>
#include <grpcpp/create_channel.h>
#include <grpcpp/security/credentials.h>
#include <grpcpp/support/channel_arguments.h>

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/time/time.h"
#include "wire/grpc/service.h"
#include "wire/http/client_acceptor.h"
#include "wire/http2/http2_server.h"
#include "wire/net/listen_socket.h"
#include "wire/net/rejections.h"
#include "wire/net/url.h"

namespace holdfast::server {

class TestServer {
 public:
  // The services must outlive the server.
  explicit TestServer(const std::vector<RpcService*>& services) {
    Http2Server::Options options;
    options.services = services;
    options.limits.max_message_bytes = 64 << 20;
    options.rejections = &rejections_;
    http2_ = Http2Server::Start(options).value();

    std::vector<ClientAcceptor::Port> ports;
    ports.push_back({.sockets = ListenSockets::Open("a test", &url_).value()});
    const auto take = [this](Socket socket) { http2_->AddConnection(std::move(socket)); };
    acceptor_ = ClientAcceptor::Start({.on_http2 = take}, std::move(ports)).value();
  }

  // Returns a new channel, which has its own connection.
  std::shared_ptr<grpc::Channel> Connect(grpc::ChannelArguments arguments = {}) const {
    arguments.SetInt(GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);
    return grpc::CreateCustomChannel("127.0.0.1:" + std::to_string(url_.port),
                                     grpc::InsecureChannelCredentials(), arguments);
  }

  // Aborts the calls that are still open after `grace`, and waits for the services to finish them.
  // Idempotent.
  void Shutdown(absl::Duration grace = absl::ZeroDuration()) {
    acceptor_->Stop();
    http2_->Drain();
    http2_->AwaitAllClosed(absl::ToChronoMilliseconds(grace));
    http2_->Stop();
  }

 private:
  Url url_ = {.host = "127.0.0.1", .port = 0};
  Rejections rejections_;
  std::unique_ptr<Http2Server> http2_;
  std::unique_ptr<ClientAcceptor> acceptor_;
};

}  // namespace holdfast::server
