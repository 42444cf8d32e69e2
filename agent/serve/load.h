// Serves the Mirror.Load RPC, with which a client library that connects through the agent gets a
// full snapshot of a prefix. The snapshot comes from the agent's own mirror (its local replica of
// the prefix) if possible, and otherwise the call is forwarded to a member (Agent R8). `bytes` is
// the serialized request. The function finishes `call`, possibly after it has returned.
#pragma once

#include <memory>

#include <grpcpp/support/byte_buffer.h>

#include "agent/serve/agent_context.h"
#include "agent/serve/call.h"

namespace holdfast::agent {

void ServeLoad(const AgentContext& agent, const std::shared_ptr<Call>& call,
               const grpc::ByteBuffer& bytes);

}  // namespace holdfast::agent
