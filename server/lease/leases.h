// The server component for leases: the lessor, which tracks their expiry on the leader, the router
// that forwards lease requests from any member to the leader, and etcd's Lease service.
#pragma once

#include <memory>
#include <vector>

#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/lease/lease_ends.h"
#include "server/lease/lease_router.h"
#include "server/lease/lease_service.h"
#include "server/lease/lessor.h"
#include "server/lease/peer_lease_service.h"
#include "server/request/admission.h"
#include "server/request/request_pipeline.h"
#include "server/request/response_helpers.h"
#include "server/rpc/component.h"

namespace holdfast::server {

class Leases : public Component {
 public:
  struct Options {
    // Raft's timing, from which the minimum TTL and the timeouts of lease requests are derived.
    absl::Duration heartbeat_interval = absl::Milliseconds(100);
    absl::Duration election_timeout = absl::Seconds(1);
    size_t response_memory = SIZE_MAX;  // What the memory limit allows for one response.
    LeaseEnds::Options ends = {};
  };
  Leases(const MemberContext& member, const Options& options);
  ~Leases() override { Stop(); }

  std::vector<RpcService*> client_services() override { return {service_->service()}; }
  void RegisterMetrics(MetricsRegistry* registry) override;
  void Stop() override;

 private:
  LeaseEnds ends_;
  Lessor lessor_;
  LeaseRouter router_;
  PeerLeaseService peer_service_;
  const std::unique_ptr<LeaseService> service_;
};

}  // namespace holdfast::server
