// A job of the member that has a folder of its own, with all its parts: `KeyValues`, `Watching`,
// `Leases` ... The server knows them by this interface alone: a new one is a line in its list.
//
//   made      the node is there and does not run yet: what listens to the state machine says so
//             now, and what answers other members tells the messenger
//   served    both ports are open, first the peers' one
//   stopped   in the reverse order of their making, while the ports still answer
//   destroyed the ports are closed, and nothing is applied any more
#pragma once

#include <memory>
#include <vector>

#include "wire/grpc/local_call.h"
#include "wire/grpc/service.h"
#include "wire/url.h"

namespace holdfast::server {

class MetricsRegistry;

class Component {
 public:
  Component() = default;
  virtual ~Component() = default;
  Component(const Component&) = delete;
  Component& operator=(const Component&) = delete;

  // What it answers to clients. As long-lived as the component.
  virtual std::vector<RpcService*> client_services() { return {}; }
  // The component outlives the registry's last scrape.
  virtual void RegisterMetrics(MetricsRegistry* /*registry*/) {}

  // Clients can connect, to `bound` (port 0 replaced). `self`: a channel to this very member.
  virtual void OnServing(const std::vector<Url>& /*bound*/,
                         const std::shared_ptr<LocalChannel>& /*self*/) {}
  // Answers whoever waits here, refuses whoever comes, and stops its timers and pools, so that no
  // call keeps a port from closing. Idempotent.
  virtual void Stop() {}
};

}  // namespace holdfast::server
