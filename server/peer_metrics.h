// The metrics of the connections to the other members, and of the sites.
#pragma once

#include "server/config/config.h"
#include "server/metrics/metrics.h"
#include "server/replica.h"

namespace holdfast::server {

// `replica` and `messenger` outlive the registry's last scrape.
void AddPeerMetrics(const Config& config, const Replica* replica, Messenger* messenger,
                    MetricsRegistry* registry);

}  // namespace holdfast::server
