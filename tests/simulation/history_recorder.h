// Records the history of a store for the checkers. It watches a member as an ordinary etcd client
// that no fault affects.
#pragma once

#include <string>

#include "etcd/rpc.pb.h"
#include "tests/simulation/kernel/kernel.h"
#include "tests/simulation/timeline.h"

namespace holdfast::simulation {

// Watches all keys at `member` and adds the events to `timeline`, until the member's process has
// ended. Reports a violation unless all members of a store deliver the same events (G2).
void RecordHistory(const Process* member, const std::string& user, Timeline* timeline);

// Returns the keys of `response` with their abbreviated values.
Values ValuesOf(const etcdserverpb::RangeResponse& response);

}  // namespace holdfast::simulation
