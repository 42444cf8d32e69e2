#include "server/lease/leases.h"

#include "server/metrics/metrics.h"
#include "server/request/request_pipeline.h"

namespace holdfast::server {

Leases::Leases(const MemberContext& member, const Options& options)
    : ends_(member, options.ends),
      lessor_(member, options.election_timeout, &ends_),
      router_(member, &lessor_,
              {.timeout = RequestTimeout(options.election_timeout),
               .leaderless_max = 2 * options.election_timeout}),
      peer_service_(member, &lessor_),
      service_(LeaseService::Create(member,
                                    {.heartbeat_interval = options.heartbeat_interval,
                                     .election_timeout = options.election_timeout,
                                     .response_memory = options.response_memory},
                                    &router_, &ends_)) {
  member.machine->AddListener(&lessor_);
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
  ends_.Stop();
  router_.Stop();
}

}  // namespace holdfast::server
