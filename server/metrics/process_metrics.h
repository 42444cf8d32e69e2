// The process_* metrics that every Prometheus client library has, read from /proc at the scrape;
// and whether connections have used up what the process has for them.
#pragma once

#include "server/metrics/metrics.h"
#include "wire/http/client_acceptor.h"

namespace holdfast::server {

void AddProcessMetrics(MetricsRegistry* registry);
// `fds_end`: where the clients' part of the descriptors ends.
void AddConnectionMetrics(const ConnectionCounts* clients, const ConnectionCounts* peers,
                          int fds_end, MetricsRegistry* registry);

}  // namespace holdfast::server
