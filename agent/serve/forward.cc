#include "agent/serve/forward.h"

#include <utility>

#include "agent/common/messages.h"
#include "agent/serve/strand.h"
#include "client/call/rpc.h"

namespace holdfast::agent {
namespace {

constexpr char kDirectKey[] = "holdfast-direct";

// Copies messages between a caller and a member. It lives as long as its stream to the member.
class StreamForwarder : public OnStrand<StreamForwarder> {
 public:
  StreamForwarder(std::shared_ptr<Call> call, ForwardStreamOptions options)
      : call_(std::move(call)), options_(std::move(options)) {}

  void Start(const AgentContext& agent, Envelope envelope) {
    stream_ =
        MemberStream::Start(&agent.members, std::move(envelope), Step(&StreamForwarder::OnOpened),
                            Step(&StreamForwarder::OnEnded));
    if (options_.endless) endless_ = agent.endless_streams.Add(WeakStep(&StreamForwarder::Stop));
    call_->SetCancelCallback(WeakStep(&StreamForwarder::OnCallerCancelled));
  }

 private:
  void OnOpened() {
    ReadResponse();
    if (!options_.request.has_value()) return ReadRequest();
    stream_->Write(*options_.request, Step(&StreamForwarder::EndRequests));
  }

  void ReadRequest() {
    call_->Read([step = Step(&StreamForwarder::OnRequest)](const grpc::ByteBuffer* request) {
      step(request != nullptr ? std::optional(*request) : std::nullopt);
    });
  }
  void OnRequest(const std::optional<grpc::ByteBuffer>& request) {
    if (!request.has_value()) return EndRequests();
    stream_->Write(*request, Step(&StreamForwarder::ReadRequest));
  }
  // Half-closes the stream to the member, unless the caller disconnected without finishing its
  // requests.
  void EndRequests() {
    if (!call_->cancelled()) stream_->EndWriting();
  }

  void ReadResponse() { stream_->Read(Step(&StreamForwarder::OnResponse)); }
  void OnResponse(const grpc::ByteBuffer& response) {
    options_.failed_early = nullptr;
    call_->Write(response, Step(&StreamForwarder::OnWritten));
  }
  void OnWritten(bool ok) { ok ? ReadResponse() : OnCallerCancelled(); }

  void OnCallerCancelled() { stream_->Cancel(); }
  void Stop(const grpc::Status& status) {
    call_->Finish(status);
    stream_->Cancel();
  }
  void OnEnded(const Reply& reply) {
    if (reply.status.ok() || options_.failed_early == nullptr) return Relay(*call_, reply);
    std::exchange(options_.failed_early, nullptr)(reply);
  }

  const std::shared_ptr<Call> call_;
  ForwardStreamOptions options_;
  std::shared_ptr<MemberStream> stream_;
  EndlessStreams::Entry endless_;
};

}  // namespace

void Relay(Call& call, const Reply& reply) {
  if (reply.status.ok() && reply.body.Valid()) return call.Respond(reply.body, reply.trailers);
  call.Finish(reply.status, reply.trailers);
}

void ForwardUnary(const AgentContext& agent, const std::shared_ptr<Call>& call, Envelope envelope,
                  const grpc::ByteBuffer& request, OnReply then) {
  const std::weak_ptr<MemberCall> member_call =
      MemberCall::Start(&agent.members, std::move(envelope), request, std::move(then));
  // Cancel the forwarded call with the caller's, so that no lock is acquired for a caller that has
  // left.
  call->SetCancelCallback([member_call] {
    if (const auto present = member_call.lock()) present->Cancel();
  });
}

void ForwardUnary(const AgentContext& agent, const std::shared_ptr<Call>& call,
                  const grpc::ByteBuffer& request) {
  ForwardUnary(agent, call, call->ToEnvelope(agent.runtime), request,
               [call](const Reply& reply) { Relay(*call, reply); });
}

void ForwardStream(const AgentContext& agent, const std::shared_ptr<Call>& call, Envelope envelope,
                   ForwardStreamOptions options) {
  const auto forwarder = std::make_shared<StreamForwarder>(call, std::move(options));
  forwarder->Run([forwarder, &agent, envelope = std::move(envelope)]() mutable {
    forwarder->Start(agent, std::move(envelope));
  });
}

void RewriteClientUrls(const ListenerConfig& listener, etcdserverpb::MemberListResponse* list) {
  for (etcdserverpb::Member& member : *list->mutable_members()) {
    if (member.clienturls().empty()) continue;  // The member has not started yet.
    member.clear_clienturls();
    member.add_clienturls(listener.ClientUrl());
  }
}

void ServeMemberList(const AgentContext& agent, const std::shared_ptr<Call>& call,
                     const grpc::ByteBuffer& request) {
  // Every library asks this at its start. A member would log a denial for each that has no login.
  if (call->context().Metadata(internal::kFollowKey) == "1")
    return call->Respond(Encode(etcdserverpb::MemberListResponse()), {});
  if (call->context().Metadata(kDirectKey) == "1") return ForwardUnary(agent, call, request);
  ForwardUnary(agent, call, call->ToEnvelope(agent.runtime), request, [call](const Reply& reply) {
    if (!reply.status.ok()) return Relay(*call, reply);
    etcdserverpb::MemberListResponse list;
    if (!Decode(reply.body, &list)) return call->Reject(MalformedResponseError());
    RewriteClientUrls(call->listener(), &list);
    call->Respond(Encode(list), reply.trailers);
  });
}

}  // namespace holdfast::agent
