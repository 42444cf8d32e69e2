// Serves the Rollouts.MarkBad RPC, with which a program that reads through the agent reports that
// the current data harms it. The report applies to the whole mirror that holds the given prefix.
#pragma once

#include <memory>

#include "agent/serve/agent_context.h"
#include "agent/serve/call.h"

namespace holdfast::agent {

void ServeMarkBad(const AgentContext& agent, const std::shared_ptr<Call>& call,
                  const grpc::ByteBuffer& bytes);

}  // namespace holdfast::agent
