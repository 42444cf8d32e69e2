// Serves the Rollouts.MarkBad RPC, with which a program that reads through the agent reports that
// the current data harms it. The report applies to the whole mirror (the agent's local replica of a
// prefix) that holds the requested prefix, and the call fails with NotFound if there is none. If
// that mirror is trying an uncommitted change of a staged rollout, it drops the change and the
// rollout halts. `bytes` is the serialized request. The function finishes `call`, possibly after it
// has returned.
#pragma once

#include <memory>

#include "agent/serve/agent_context.h"
#include "agent/serve/call.h"

namespace holdfast::agent {

void ServeMarkBad(const AgentContext& agent, const std::shared_ptr<Call>& call,
                  const grpc::ByteBuffer& bytes);

}  // namespace holdfast::agent
