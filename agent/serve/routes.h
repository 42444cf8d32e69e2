// Dispatches each gRPC call that the agent receives to its handler, and produces the agent's own
// HTTP pages, such as /readyz and /metrics (docs/internals/agent.md). These functions are
// thread-safe.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "agent/serve/agent_context.h"
#include "agent/serve/call.h"
#include "wire/http/http_message.h"

namespace holdfast::agent {

// Serves the call locally or forwards it to a member. The call may be finished asynchronously.
void Route(const AgentContext& agent, const std::shared_ptr<Call>& call);

// Returns the response to a GET of `path`, or nullopt if this listener has no such page. `callers`
// is the number of open client connections.
std::optional<server::HttpResponse> ServeHttpPage(const AgentContext& agent,
                                                  const ListenerConfig& listener,
                                                  const std::string& path, uint32_t callers);

}  // namespace holdfast::agent
