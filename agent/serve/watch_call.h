// Serves one etcd Watch stream. Watches within a prefix that the agent mirrors (replicates locally)
// are served from a buffer of that prefix's recent events. All others are forwarded over a single
// stream to a member (Agent W3, W6). This function is thread-safe. It returns immediately, and
// finishes `call` when the stream ends.
#pragma once

#include <memory>

#include "agent/serve/agent_context.h"
#include "agent/serve/call.h"

namespace holdfast::agent {

void ServeWatch(const AgentContext& agent, const std::shared_ptr<Call>& call);

}  // namespace holdfast::agent
