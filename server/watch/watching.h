// The server component for watches: the hub, which matches applied events to watches, and etcd's
// Watch service.
#pragma once

#include <memory>
#include <vector>

#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/request/admission.h"
#include "server/request/response_helpers.h"
#include "server/rpc/component.h"
#include "server/watch/watch_hub.h"
#include "server/watch/watch_service.h"

namespace holdfast::server {

class Watching : public Component {
 public:
  // Registers the hub with the member's state machine, and starts the hub's threads. `options`
  // (watch_hub.h) has the limits on watches, the interval of progress notifications, and optional
  // hooks.
  Watching(const MemberContext& member, const WatchHub::Options& options);
  ~Watching() override { Stop(); }

  std::vector<RpcService*> client_services() override { return {service_->service()}; }
  void RegisterMetrics(MetricsRegistry* registry) override;
  void Stop() override;

 private:
  const std::unique_ptr<WatchHub> hub_;
  const std::unique_ptr<WatchService> service_;
};

}  // namespace holdfast::server
