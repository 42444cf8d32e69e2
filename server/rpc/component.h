// The interface of a server component: one area of a member's work with its own source directory,
// such as `KeyValues`, `Watching` or `Leases`. The server uses components only through this
// interface, so adding one takes a single line in its list.
//
// A component goes through these stages:
//   1. Construction. The Raft node exists but is not running yet. The component registers its state
//      machine listeners, and its handlers for other members with the messenger.
//   2. Serving. The peer port is opened, and then the client port.
//   3. Stop. Components stop in the reverse order of their construction, while the ports are still
//      open.
//   4. Destruction. The ports are closed, and no more entries are applied.
#pragma once

#include <memory>
#include <vector>

#include "wire/grpc/local_call.h"
#include "wire/grpc/service.h"
#include "wire/net/url.h"

namespace holdfast::server {

class MetricsRegistry;

class Component {
 public:
  Component() = default;
  virtual ~Component() = default;
  Component(const Component&) = delete;
  Component& operator=(const Component&) = delete;

  // Returns the RPC services that the component serves to clients. They live as long as the
  // component.
  virtual std::vector<RpcService*> client_services() { return {}; }
  // The component must outlive the registry's last scrape.
  virtual void RegisterMetrics(MetricsRegistry* /*registry*/) {}

  // Called once clients can connect. `bound` has the client URLs, with the actual port in place of
  // port 0. `self` is a channel to this member.
  virtual void OnServing(const std::vector<Url>& /*bound*/,
                         const std::shared_ptr<LocalChannel>& /*self*/) {}
  // Finishes all waiting calls, rejects new ones, and stops the component's timers and pools, so
  // that no call keeps a port from closing. Idempotent.
  virtual void Stop() {}
};

}  // namespace holdfast::server
