// Forwards what a library says about its mirrors: its reports, which `holdfastctl clients` shows,
// and its check-ins for staged rollouts. These are the only calls for which the agent uses its own
// identity on behalf of a caller that has none (Agent A4). The functions are thread-safe.
#pragma once

#include <memory>
#include <string_view>

#include "agent/serve/agent_context.h"
#include "agent/serve/call.h"

namespace holdfast::agent {

// These serve Mirror.Report and Rollouts.CheckIn. `bytes` is the serialized request. They finish
// `call`, possibly after they have returned.
void ServeReport(const AgentContext& agent, const std::shared_ptr<Call>& call,
                 const grpc::ByteBuffer& bytes);
void ServeCheckIn(const AgentContext& agent, const std::shared_ptr<Call>& call,
                  const grpc::ByteBuffer& bytes);

// Tells a member that the library with the id `client_id` has disconnected. `envelope` is that of
// the library's watch stream at `listener`.
void ReportDisconnect(const AgentContext& agent, const Call& call, Envelope envelope,
                      std::string_view client_id);

}  // namespace holdfast::agent
