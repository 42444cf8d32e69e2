// A messenger behind a peer port on loopback.
#pragma once

#include <grpcpp/grpcpp.h>

#include <functional>
#include <memory>
#include <string>

#include "server/peers/peer_port.h"

namespace holdfast::server {

class TestPort {
 public:
  // `prepare` runs before the port opens, as in a member: a link knows the calls that were served
  // when it began.
  explicit TestPort(uint16_t number = 0, const Messenger::Options& options = {},
                    const std::function<void(Messenger*)>& prepare = nullptr)
      : messenger_(Messenger::Start(options).value()) {
    if (prepare) prepare(messenger());
    port_ = PeerPort::Open({{.host = "127.0.0.1", .port = number}}, messenger()).value();
  }

  Messenger* messenger() const { return messenger_.get(); }
  uint16_t number() const { return port_.bound.front().port; }
  std::string url() const { return port_.bound.front().ToString(); }
  // As a member of an older release comes: with gRPC's own client, on a connection of its own.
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
