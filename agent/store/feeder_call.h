// A unary call on the connection that feeds the agent's mirrors. It reaches the very member or site
// agent that has supplied the data, and needs no connection of its own.
#pragma once

#include <memory>

#include <grpcpp/channel.h>
#include <grpcpp/support/byte_buffer.h>

#include "agent/store/envelope.h"
#include "agent/store/member_call.h"
#include "agent/store/member_client.h"

namespace holdfast::agent {

// Sends the call once, with the agent's own identity. `channel` is that of MirrorSet::Feeder.
// `done` runs exactly once, inside this call or on the client library's thread, and must not block.
// The caller has to check the store of the reply.
void CallFeeder(MemberClient& members, std::shared_ptr<grpc::Channel> channel,
                const Envelope& envelope, const grpc::ByteBuffer& request, OnReply done);

}  // namespace holdfast::agent
