// Registers the metrics for the peer connections to the other members, and for the sites (data
// centers) in which the members run.
#pragma once

#include "server/config/config.h"
#include "server/metrics/metrics.h"
#include "server/replica.h"

namespace holdfast::server {

// `replica` and `messenger` must outlive the registry's last scrape.
void AddPeerMetrics(const Config& config, const Replica* replica, Messenger* messenger,
                    MetricsRegistry* registry);

}  // namespace holdfast::server
