// Fills a store's timeline from a member, as an ordinary etcd client that no fault affects.
#pragma once

#include <string>

#include "etcd/rpc.pb.h"
#include "tests/simulation/kernel/kernel.h"
#include "tests/simulation/timeline.h"

namespace holdfast::simulation {

// Watches all keys until the member's process has ended. All members of a store must show the same
// events (G2).
void RecordHistory(const Process* member, const std::string& user, Timeline* timeline);

Values ValuesOf(const etcdserverpb::RangeResponse& response);

}  // namespace holdfast::simulation
