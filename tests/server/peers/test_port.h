// A peer port on loopback for tests, with the Messenger that serves its calls between members.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "server/peers/peer_calls.h"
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

 private:
  const std::unique_ptr<Messenger> messenger_;
  PeerPort port_;
};

// Sends one request to `url` on a connection of its own, and waits for the reply.
template <class Request, class Reply>
absl::StatusOr<Reply> AskAt(const std::string& url, const PeerRpc<Request, Reply>& rpc,
                            const Request& request) {
  const std::unique_ptr<Messenger> messenger = Messenger::Start({}).value();
  return rpc.Await(rpc.Ask(messenger.get(), {url}, request, absl::Seconds(30)));
}

}  // namespace holdfast::server
