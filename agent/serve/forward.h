// Forwards calls that the agent does not serve itself to a member of the cluster (Agent R5). These
// functions are thread-safe.
#pragma once

#include <memory>

#include "agent/serve/agent_context.h"
#include "agent/serve/call.h"
#include "agent/store/member_call.h"

namespace holdfast::agent {

// Finishes `call` with the member's status, response and trailers.
void Relay(Call& call, const Reply& reply);

// Forwards a unary call. `envelope` has its method, credentials, metadata and deadline, usually
// from Call::ToEnvelope. `then` receives the member's reply, or an error if no member was reached.
// It must finish the call, and must not block. The overload without `then` relays the reply. If the
// caller disconnects, the forwarded call is cancelled.
void ForwardUnary(const AgentContext& agent, const std::shared_ptr<Call>& call, Envelope envelope,
                  const grpc::ByteBuffer& request, OnReply then);
void ForwardUnary(const AgentContext& agent, const std::shared_ptr<Call>& call,
                  const grpc::ByteBuffer& request);

struct ForwardStreamOptions {
  // The call's single request, if it has already been read.
  std::optional<grpc::ByteBuffer> request = std::nullopt;
  // Set for a stream that never ends by itself, so that the agent ends it at shutdown.
  bool endless = false;
  // Runs if the stream fails before any message was sent to the caller, and must finish the call.
  // If it is null, the failure is relayed.
  OnReply failed_early = nullptr;
};
// Forwards a call of any method as a stream. One message at a time is in flight in each direction,
// so a slow side applies backpressure to the other.
void ForwardStream(const AgentContext& agent, const std::shared_ptr<Call>& call, Envelope envelope,
                   ForwardStreamOptions options);

// Replaces each member's client URLs with the listener's URL. Otherwise a client that syncs its
// endpoints would bypass the agent.
void RewriteClientUrls(const ListenerConfig& listener, etcdserverpb::MemberListResponse* list);
// Forwards a MemberList call, and rewrites the client URLs in the response unless the request has
// the metadata `holdfast-direct: 1`.
void ServeMemberList(const AgentContext& agent, const std::shared_ptr<Call>& call,
                     const grpc::ByteBuffer& request);

}  // namespace holdfast::agent
