#include "agent/store/feeder_call.h"

#include <utility>

#include <grpcpp/client_context.h>
#include <grpcpp/generic/generic_stub.h>

#include "client/call/outcome.h"

namespace holdfast::agent {
namespace {

struct FeederCall {
  MemberClient::Ticket ticket;
  MemberClient::Connection connection;
  grpc::ClientContext context;
  std::unique_ptr<grpc::GenericClientAsyncResponseReader> reader;
  Reply reply;
};

}  // namespace

void CallFeeder(MemberClient& members, std::shared_ptr<grpc::Channel> channel,
                const Envelope& envelope, const grpc::ByteBuffer& request, OnReply done) {
  const auto call = std::make_shared<FeederCall>();
  if (!envelope.from_agent) {
    call->ticket = members.Admit(request.Length());
    if (call->ticket == nullptr) return std::move(done)(MemberClient::OverloadedReply());
  }
  call->connection = {.channel = std::move(channel), .agent_token = members.AgentToken()};
  members.PrepareContext(envelope, call->connection, &call->context);
  call->reader = grpc::GenericStub(call->connection.channel)
                     .PrepareUnaryCall(&call->context, envelope.path, request, members.queue());
  call->reader->StartCall();
  call->reader->Finish(
      &call->reply.body, &call->reply.status,
      CompletionTag([&members, call, done = std::move(done)](bool) mutable {
        call->reply.trailers = TrailersOf(call->context);
        if (internal::AuthWordOf(call->reply.status) == internal::AuthWord::kNoLogin)
          members.LogInAgain(call->connection, [](bool) {});
        std::move(done)(std::move(call->reply));
      }));
}

}  // namespace holdfast::agent
