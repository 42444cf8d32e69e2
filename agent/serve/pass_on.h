// Calls that a member answers (Agent R5). Threads: all.
#pragma once

#include <memory>

#include "agent/serve/call.h"
#include "agent/serve/parts.h"
#include "agent/store/member_call.h"

namespace holdfast::agent {

// Finishes the call as the member has.
void Relay(Call& call, const Reply& reply);

// Of one request and one answer. `then` has to finish the call.
void PassOn(const Parts& parts, const std::shared_ptr<Call>& call, Envelope envelope,
            const grpc::ByteBuffer& request, OnReply then);
void PassOn(const Parts& parts, const std::shared_ptr<Call>& call, const grpc::ByteBuffer& request);

struct StreamTerms {
  // The call's one request, if it has been read.
  std::optional<grpc::ByteBuffer> request = std::nullopt;
  bool endless = false;
  // Has to finish a call that has failed before any message went to its caller. Null: Relay.
  OnReply failed_early = nullptr;
};
// Of any method, a message at a time each way: a slow side holds up the other.
void PassOnStream(const Parts& parts, const std::shared_ptr<Call>& call, Envelope envelope,
                  StreamTerms terms);

// Puts the listener in the place of each member's client URLs: a client that syncs its endpoints
// would leave the agent.
void PointAt(const ListenerConfig& listener, etcdserverpb::MemberListResponse* list);
void ServeMemberList(const Parts& parts, const std::shared_ptr<Call>& call,
                     const grpc::ByteBuffer& request);

}  // namespace holdfast::agent
