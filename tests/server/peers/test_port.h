// A peer port on loopback for tests, with the Messenger that serves its calls between members.
#pragma once

#include <grpcpp/grpcpp.h>

#include <functional>
#include <memory>
#include <string>

#include "server/peers/peer_port.h"

namespace holdfast::server {

class TestPort {
 public:
  // A `number` of 0 picks a free port. `prepare` registers methods before the port opens, as a
  // member does, because a connection knows only the methods that were registered when it started.
  explicit TestPort(uint16_t number = 0, const Messenger::Options& options = {},
                    const std::function<void(Messenger*)>& prepare = nullptr)
      : messenger_(Messenger::Start(options).value()) {
    if (prepare) prepare(messenger());
    port_ = PeerPort::Open({{.host = "127.0.0.1", .port = number}}, messenger()).value();
  }

  Messenger* messenger() const { return messenger_.get(); }
  uint16_t number() const { return port_.bound.front().port; }
  std::string url() const { return port_.bound.front().ToString(); }
  // Returns a channel that connects like a member of an older release: with gRPC's own client, on a
  // separate connection.
  std::shared_ptr<grpc::Channel> OldChannel() const {
    grpc::ChannelArguments arguments;
    arguments.SetMaxReceiveMessageSize(-1);
    arguments.SetInt(GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);
    return grpc::CreateCustomChannel(port_.bound.front().Address(),
                                     grpc::InsecureChannelCredentials(), arguments);
  }

 private:
  const std::unique_ptr<Messenger> messenger_;
  PeerPort port_;
};

}  // namespace holdfast::server
