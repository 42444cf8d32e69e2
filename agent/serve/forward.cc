#include "agent/serve/forward.h"

#include <utility>

#include "agent/messages.h"
#include "agent/serve/strand.h"

namespace holdfast::agent {
namespace {

constexpr char kDirectKey[] = "holdfast-direct";

// Copies messages between a caller and a member. It lives as long as its stream to the member.
class Pump : public OnStrand<Pump> {
 public:
  Pump(std::shared_ptr<Call> call, StreamTerms terms)
      : call_(std::move(call)), terms_(std::move(terms)) {}

  void Start(const Parts& parts, Envelope envelope) {
    stream_ = MemberStream::Start(&parts.members, std::move(envelope), Step(&Pump::OnOpened),
                                  Step(&Pump::OnEnded));
    if (terms_.endless) endless_ = parts.endless.Add(WeakStep(&Pump::Stop));
    call_->OnGone(WeakStep(&Pump::OnGone));
  }

 private:
  void OnOpened() {
    ReadAnswer();
    if (!terms_.request.has_value()) return ReadRequest();
    stream_->Write(*terms_.request, Step(&Pump::EndRequests));
  }

  void ReadRequest() {
    call_->Read([step = Step(&Pump::OnRequest)](const grpc::ByteBuffer* request) {
      step(request != nullptr ? std::optional(*request) : std::nullopt);
    });
  }
  void OnRequest(const std::optional<grpc::ByteBuffer>& request) {
    if (!request.has_value()) return EndRequests();
    stream_->Write(*request, Step(&Pump::ReadRequest));
  }
  // Half-closes the stream to the member, unless the caller disconnected without finishing its
  // requests.
  void EndRequests() {
    if (!call_->gone()) stream_->EndWriting();
  }

  void ReadAnswer() { stream_->Read(Step(&Pump::OnAnswer)); }
  void OnAnswer(const grpc::ByteBuffer& answer) {
    terms_.failed_early = nullptr;
    call_->Write(answer, Step(&Pump::OnWritten));
  }
  void OnWritten(bool ok) { ok ? ReadAnswer() : OnGone(); }

  void OnGone() { stream_->Cancel(); }
  void Stop(const grpc::Status& status) {
    call_->Finish(status);
    stream_->Cancel();
  }
  void OnEnded(const Reply& reply) {
    if (reply.status.ok() || terms_.failed_early == nullptr) return Relay(*call_, reply);
    std::exchange(terms_.failed_early, nullptr)(reply);
  }

  const std::shared_ptr<Call> call_;
  StreamTerms terms_;
  std::shared_ptr<MemberStream> stream_;
  EndlessStreams::Entry endless_;
};

}  // namespace

void Relay(Call& call, const Reply& reply) {
  if (reply.status.ok() && reply.body.Valid()) return call.Answer(reply.body, reply.trailers);
  call.Finish(reply.status, reply.trailers);
}

void PassOn(const Parts& parts, const std::shared_ptr<Call>& call, Envelope envelope,
            const grpc::ByteBuffer& request, OnReply then) {
  const std::weak_ptr<MemberCall> onward =
      MemberCall::Start(&parts.members, std::move(envelope), request, std::move(then));
  // Cancel the forwarded call with the caller's, so that no lock is acquired for a caller that has
  // left.
  call->OnGone([onward] {
    if (const auto present = onward.lock()) present->Cancel();
  });
}

void PassOn(const Parts& parts, const std::shared_ptr<Call>& call,
            const grpc::ByteBuffer& request) {
  PassOn(parts, call, call->ToEnvelope(parts.runtime), request,
         [call](const Reply& reply) { Relay(*call, reply); });
}

void PassOnStream(const Parts& parts, const std::shared_ptr<Call>& call, Envelope envelope,
                  StreamTerms terms) {
  const auto pump = std::make_shared<Pump>(call, std::move(terms));
  pump->Run([pump, &parts, envelope = std::move(envelope)]() mutable {
    pump->Start(parts, std::move(envelope));
  });
}

void PointAt(const ListenerConfig& listener, etcdserverpb::MemberListResponse* list) {
  for (etcdserverpb::Member& member : *list->mutable_members()) {
    if (member.clienturls().empty()) continue;  // The member has not started yet.
    member.clear_clienturls();
    member.add_clienturls(listener.ClientUrl());
  }
}

void ServeMemberList(const Parts& parts, const std::shared_ptr<Call>& call,
                     const grpc::ByteBuffer& request) {
  if (call->context().Metadata(kDirectKey) == "1") return PassOn(parts, call, request);
  PassOn(parts, call, call->ToEnvelope(parts.runtime), request, [call](const Reply& reply) {
    if (!reply.status.ok()) return Relay(*call, reply);
    etcdserverpb::MemberListResponse list;
    if (!Decode(reply.body, &list)) return call->Refuse(Unreadable());
    PointAt(call->listener(), &list);
    call->Answer(Encode(list), reply.trailers);
  });
}

}  // namespace holdfast::agent
