// Dispatches the gRPC calls of a site agent's listener (Site S1). It serves what feeds a mirror,
// and passes on reports and check-ins. It forwards no read, and rejects everything else.
#pragma once

#include <memory>

#include "agent/serve/agent_context.h"
#include "agent/serve/call.h"

namespace holdfast::agent {

// Does not block. REQUIRES: the agent is a site agent.
void RouteSiteCall(const AgentContext& agent, const std::shared_ptr<Call>& call);

}  // namespace holdfast::agent
