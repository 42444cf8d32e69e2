#include "server/watch/watching.h"

#include "server/metrics/metrics.h"

namespace holdfast::server {

Watching::Watching(const MemberContext& member, const WatchHub::Options& options)
    : hub_(WatchHub::Create(options)),
      service_(WatchService::Create(hub_.get(), member.admission)) {
  member.machine->AddListener(hub_.get());
  hub_->Start(member);
}

void Watching::RegisterMetrics(MetricsRegistry* registry) {
  const auto gauge = [this, registry](const char* name, const char* help,
                                      uint64_t WatchStats::*value) {
    registry->AddGauge(
        name, help, [hub = hub_.get(), value] { return static_cast<double>(hub->stats().*value); });
  };
  gauge("etcd_debugging_mvcc_watcher_total", "Total number of watchers.", &WatchStats::watches);
  gauge("etcd_debugging_mvcc_slow_watcher_total", "Total number of unsynced slow watchers.",
        &WatchStats::lagging_watches);
  gauge("etcd_debugging_mvcc_watch_stream_total", "Total number of watch streams.",
        &WatchStats::streams);
}

void Watching::Stop() {
  service_->Stop();
  hub_->Stop();
}

}  // namespace holdfast::server
