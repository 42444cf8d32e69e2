#include "server/lease/leases.h"

#include "server/metrics/metrics.h"
#include "server/request/request_pipeline.h"

namespace holdfast::server {

Leases::Leases(const Options& options, const MemberIds& ids, raft::RaftNode* node,
               KvStateMachine* machine, RequestPipeline* pipeline, const Admission* admission,
               Messenger* messenger)
    : lessor_({.election_timeout = options.election_timeout, .on_fatal = options.on_fatal}),
      router_(ids, node, &lessor_, messenger,
              {.timeout = RequestTimeout(options.election_timeout),
               .leaderless_max = 2 * options.election_timeout,
               .next_hop = options.next_hop}),
      peer_service_(ids, &lessor_, messenger),
      service_(LeaseService::Create({.heartbeat_interval = options.heartbeat_interval,
                                     .election_timeout = options.election_timeout,
                                     .on_fatal = options.on_fatal},
                                    ids, node, machine, pipeline, &router_, admission)) {
  machine->AddListener(&lessor_);
  lessor_.Start(node, pipeline, machine);
}

void Leases::RegisterMetrics(MetricsRegistry* registry) {
  registry->AddGauge(
      "holdfast_leases",
      "Leases whose expiry this member tracks: all leases on the leader, 0 on other members.",
      [this] { return static_cast<double>(lessor_.stats().leases); });
}

void Leases::Stop() {
  service_->Stop();
  lessor_.Stop();
  router_.Stop();
}

}  // namespace holdfast::server
