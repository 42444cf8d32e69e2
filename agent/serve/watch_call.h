// Serves one etcd Watch stream. Watches within a mirrored prefix are served from that prefix's
// event buffer. All others are forwarded over a single stream to a member (Agent W3, W6). This
// function is thread-safe.
#pragma once

#include <memory>

#include "agent/serve/agent_context.h"
#include "agent/serve/call.h"

namespace holdfast::agent {

void ServeWatch(const AgentContext& agent, const std::shared_ptr<Call>& call);

}  // namespace holdfast::agent
