#include "agent/store/member_call.h"

#include <utility>

#include "base/strings.h"
#include "client/call/outcome.h"

namespace holdfast::agent {
namespace {

Reply NoWay(const absl::Status& why) { return NotSent(why.code(), base::Message(why)); }

bool NeedsAgentsLogin(const Envelope& envelope, const grpc::Status& status) {
  return envelope.identity == Identity::kAgent &&
         internal::AuthWordOf(status) == internal::AuthWord::kNoLogin;
}

// In a cluster of five, a read may try two unreachable members.
constexpr int kResendsMax = 2;

SilenceWatch::Kind KindOf(const Envelope& envelope) {
  if (envelope.own || envelope.path == internal::PathOf(internal::Method::kRange)) {
    return SilenceWatch::Kind::kRead;
  }
  const bool waits = envelope.path.ends_with("/Lock") || envelope.path.ends_with("/Campaign");
  return waits ? SilenceWatch::Kind::kWait : SilenceWatch::Kind::kRequest;
}

// If the watchdog cancelled the call, changes its status to UNAVAILABLE, as for a lost connection,
// and returns true.
bool EndedInSilence(bool given_up, grpc::Status& status) {
  if (!given_up || status.error_code() != grpc::StatusCode::CANCELLED) return false;
  status = {
      grpc::StatusCode::UNAVAILABLE,
      "holdfast: the member stopped responding or may have been replaced, and may have executed "
      "the request"};
  return true;
}

}  // namespace

struct MemberCall::Try {
  Members::Way way;
  grpc::ClientContext context;
  std::unique_ptr<grpc::GenericClientAsyncResponseReader> call;
  grpc::ByteBuffer answer;
  grpc::Status status;
  SilenceWatch::Entry watched;
  std::atomic<bool> given_up = false;
};

MemberCall::MemberCall(Members* members, Envelope envelope, const grpc::ByteBuffer& request,
                       OnReply done)
    : members_(*members),
      envelope_(std::move(envelope)),
      request_(request),
      ticket_(envelope_.own ? nullptr : members->Admit(request.Length())),
      done_(std::move(done)) {}

std::shared_ptr<MemberCall> MemberCall::Start(Members* members, Envelope envelope,
                                              const grpc::ByteBuffer& request, OnReply done) {
  std::shared_ptr<MemberCall> call(
      new MemberCall(members, std::move(envelope), request, std::move(done)));
  call->ticket_ != nullptr || call->envelope_.own ? call->Find() : call->End(Members::NoRoom());
  return call;
}

void MemberCall::Find() {
  members_.Find(
      envelope_.identity,
      [self = shared_from_this()](absl::StatusOr<Members::Way> way) {
        if (way.ok()) return self->Send(*std::move(way));
        self->End(self->replaced_.any() ? std::move(self->refusal_) : NoWay(way.status()));
      },
      replaced_);
}

void MemberCall::Send(Members::Way way) {
  const auto attempt = std::make_shared<Try>();
  attempt->way = std::move(way);
  members_.Address(envelope_, attempt->way, &attempt->context);
  {
    const std::lock_guard lock(mutex_);
    try_ = attempt;
    if (cancelled_) attempt->context.TryCancel();
  }
  attempt->watched = members_.silence().Add(attempt->way.endpoint, KindOf(envelope_),
                                            [weak = std::weak_ptr(attempt)] {
                                              const auto silent = weak.lock();
                                              if (silent == nullptr) return;
                                              silent->given_up = true;
                                              silent->context.TryCancel();
                                            });
  attempt->call =
      grpc::GenericStub(attempt->way.channel)
          .PrepareUnaryCall(&attempt->context, envelope_.path, request_, members_.queue());
  attempt->call->StartCall();
  attempt->call->Finish(&attempt->answer, &attempt->status,
                        Tag([self = shared_from_this(), attempt](bool) { self->OnEnd(*attempt); }));
}

void MemberCall::OnEnd(Try& attempt) {
  attempt.watched.reset();
  const bool silent = EndedInSilence(attempt.given_up, attempt.status);
  Reply reply = members_.Conclude(envelope_, attempt.way, attempt.context, attempt.status);
  if (silent && KindOf(envelope_) == SilenceWatch::Kind::kRead && resends_++ < kResendsMax) {
    return Find();
  }
  if (internal::Classify(reply.status, {}) == internal::Outcome::kReplaced) {
    replaced_[attempt.way.endpoint] = true;
    refusal_ = std::move(reply);
    refusal_.sent = false;
    return Find();
  }
  if (reply.status.ok()) reply.body.Swap(&attempt.answer);
  if (reply.status.ok() && !reply.body.Valid()) {
    reply.status = {grpc::StatusCode::INTERNAL,
                    "holdfast: the member returned OK without a response message"};
  }
  if (!NeedsAgentsLogin(envelope_, reply.status) || std::exchange(logged_in_again_, true)) {
    return End(std::move(reply));
  }
  // The call was rejected before it had any effect, so it can be sent again.
  members_.LogInAgain(attempt.way,
                      [self = shared_from_this(), reply = std::move(reply)](bool again) mutable {
                        again ? self->Find() : self->End(std::move(reply));
                      });
}

void MemberCall::End(Reply reply) {
  ticket_.reset();
  std::exchange(done_, nullptr)(std::move(reply));
}

void MemberCall::Cancel() {
  const std::lock_guard lock(mutex_);
  cancelled_ = true;
  if (const auto attempt = try_.lock()) attempt->context.TryCancel();
}

std::shared_ptr<MemberStream> MemberStream::Start(Members* members, Envelope envelope,
                                                  absl::AnyInvocable<void() &&> opened,
                                                  OnReply ended) {
  std::shared_ptr<MemberStream> self(
      new MemberStream(members, std::move(envelope), std::move(ended)));
  self->ticket_ = members->Admit(0);
  if (self->ticket_ == nullptr) {
    self->End(Members::NoRoom());
    return self;
  }
  members->Find(self->envelope_.identity,
                [self, opened = std::move(opened)](absl::StatusOr<Members::Way> way) mutable {
                  if (!way.ok()) return self->End(NoWay(way.status()));
                  self->Open(*std::move(way), std::move(opened));
                });
  return self;
}

void MemberStream::Open(Members::Way way, absl::AnyInvocable<void() &&> opened) {
  way_ = std::move(way);
  stores_version_ = members_.stores().version();
  members_.Address(envelope_, way_, &context_);
  watched_ =
      members_.silence().Add(way_.endpoint, SilenceWatch::Kind::kWait, [weak = weak_from_this()] {
        const auto silent = weak.lock();
        if (silent == nullptr) return;
        silent->given_up_ = true;
        silent->context_.TryCancel();
      });
  stream_ =
      grpc::GenericStub(way_.channel).PrepareCall(&context_, envelope_.path, members_.queue());
  stream_->StartCall(Tag([self = shared_from_this(), opened = std::move(opened)](bool ok) mutable {
    if (self->GoesOn(ok)) std::move(opened)();
  }));
}

bool MemberStream::GoesOn(bool ok) {
  const std::lock_guard lock(mutex_);
  busy_ = false;
  if (!ok || cancelled_) FinishLocked();
  return !finishing_;
}

void MemberStream::Read(absl::AnyInvocable<void(grpc::ByteBuffer) &&> then) {
  const std::lock_guard lock(mutex_);
  if (finishing_) return;
  busy_ = true;
  stream_->Read(&incoming_,
                Tag([self = shared_from_this(), then = std::move(then)](bool ok) mutable {
                  grpc::ByteBuffer message;
                  message.Swap(&self->incoming_);
                  if (self->GoesOn(ok)) std::move(then)(message);
                }));
}

void MemberStream::Write(const grpc::ByteBuffer& message, absl::AnyInvocable<void() &&> then) {
  const std::lock_guard lock(mutex_);
  if (finishing_) return;
  if (members_.stores().version() != stores_version_) {
    given_up_ = true;
    return context_.TryCancel();
  }
  // A failed write is not reported, because the next read reports the same failure.
  stream_->Write(message, Tag([self = shared_from_this(), then = std::move(then)](bool ok) mutable {
                   if (ok) std::move(then)();
                 }));
}

void MemberStream::EndWriting() {
  const std::lock_guard lock(mutex_);
  if (!finishing_) stream_->WritesDone(Tag([self = shared_from_this()](bool) {}));
}

void MemberStream::Cancel() {
  const std::lock_guard lock(mutex_);
  cancelled_ = true;
  context_.TryCancel();
  if (!busy_) FinishLocked();
}

void MemberStream::FinishLocked() {
  if (std::exchange(finishing_, true)) return;
  stream_->Finish(&status_, Tag([self = shared_from_this()](bool) { self->OnFinished(); }));
}

void MemberStream::OnFinished() {
  watched_.reset();
  EndedInSilence(given_up_, status_);
  Reply reply = members_.Conclude(envelope_, way_, context_, status_);
  if (!NeedsAgentsLogin(envelope_, reply.status)) return End(std::move(reply));
  // The stream's messages are not kept, so the caller has to send them again.
  LogInAgain([self = shared_from_this(), reply = std::move(reply)](bool again) mutable {
    if (again) reply.status = LoggedInAgain();
    self->End(std::move(reply));
  });
}

void MemberStream::End(Reply reply) {
  ticket_.reset();
  std::exchange(ended_, nullptr)(std::move(reply));
}

grpc::Status LoggedInAgain() {
  return {grpc::StatusCode::UNAVAILABLE,
          "holdfast: the agent had to log in again: retry the request"};
}

}  // namespace holdfast::agent
