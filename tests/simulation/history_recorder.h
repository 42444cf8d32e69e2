// Records the history of a store for the simulation's checkers. A store is the cluster's data from
// one bootstrap, restore or recovery to the next. The recorder watches a member as an ordinary etcd
// client that no fault affects.
#pragma once

#include <string>

#include "etcd/rpc.pb.h"
#include "tests/simulation/kernel/kernel.h"
#include "tests/simulation/timeline.h"

namespace holdfast::simulation {

// Watches all keys at `member` and adds the events to `timeline`, until the member's process has
// ended. Reports a violation unless all members of a store deliver the same events (G2 in
// docs/reference/guarantees.md). It logs in as `user`, unless that is empty.
void RecordHistory(const Process* member, const std::string& user, Timeline* timeline);

// Returns the keys of `response` with their values, of which large ones are shortened by
// AbbreviateValue.
Values ValuesOf(const etcdserverpb::RangeResponse& response);

}  // namespace holdfast::simulation
