// Where the cluster guards a prefix at the write, it approves what the guards of mirrors hold
// back (Limits L6).
#pragma once

#include <vector>

#include "holdfast/client.pb.h"
#include "server/apply/state_machine.h"

namespace holdfast::server {

// Returns the approvals for the rejection that `mirror` reports. Thread-safe, and reads no disk.
std::vector<v1::Acceptance> ApprovalsByRules(const KvStateMachine& machine,
                                             const v1::PrefixReport& mirror);

}  // namespace holdfast::server
