// The agent's handlers for Put, DeleteRange and Txn. A write is forwarded to a member. The response
// then waits until the affected mirrors (local replicas of key prefixes) include the write, so that
// a caller reads its own writes (Agent R4). After CatchUp::kWriteWaitMax (100 ms), it is sent even
// if a mirror is still behind. These functions are thread-safe.
#pragma once

#include <memory>

#include "agent/serve/agent_context.h"
#include "agent/serve/call.h"

namespace holdfast::agent {

// These handlers take the serialized request in `bytes`, and finish `call`, possibly after they
// have returned.
void ServePut(const AgentContext& agent, const std::shared_ptr<Call>& call,
              const grpc::ByteBuffer& bytes);
void ServeDeleteRange(const AgentContext& agent, const std::shared_ptr<Call>& call,
                      const grpc::ByteBuffer& bytes);
// A transaction without writes is passed to ServeReadOnlyTxn.
void ServeTxn(const AgentContext& agent, const std::shared_ptr<Call>& call,
              const grpc::ByteBuffer& bytes);

}  // namespace holdfast::agent
