#include "agent/store/member_call.h"

#include <algorithm>
#include <string_view>
#include <utility>

#include "base/strings.h"
#include "client/call/outcome.h"

namespace holdfast::agent {
namespace {

Reply NoConnectionReply(const absl::Status& why) { return NotSent(why.code(), base::Message(why)); }

bool NeedsAgentsLogin(const Envelope& envelope, const grpc::Status& status) {
  return envelope.identity == Identity::kAgent &&
         internal::AuthWordOf(status) == internal::AuthWord::kNoLogin;
}

// In a cluster of five, a read may try two unreachable members.
constexpr int kResendsMax = 2;

bool IsWaitingMethod(std::string_view path) {
  return path.ends_with("/Lock") || path.ends_with("/Campaign");
}

ForwardWatchdog::Kind KindOf(const Envelope& envelope) {
  if (envelope.from_agent || envelope.path == internal::PathOf(internal::Method::kRange)) {
    return ForwardWatchdog::Kind::kRead;
  }
  return IsWaitingMethod(envelope.path) ? ForwardWatchdog::Kind::kWait
                                        : ForwardWatchdog::Kind::kRequest;
}

bool SaysNoLeader(const Reply& reply) {
  return internal::Classify(reply.status, {}) == internal::Outcome::kNoLeader;
}

// Handles "no leader" from `endpoint` for a call that cannot be sent again. If another member has a
// leader, the call ends as if its member had stopped, which makes clients resume or retry it.
void HideIfOthersHaveLeader(MemberClient& members, size_t endpoint, Reply reply, OnReply done) {
  members.FindMemberWithLeader(
      Identity::kCaller,
      [reply = std::move(reply),
       done = std::move(done)](const absl::StatusOr<MemberClient::Connection>& other) mutable {
        if (other.ok() && other->has_leader) {
          reply.status = {
              grpc::StatusCode::UNAVAILABLE,
              "holdfast: the member was cut off from the cluster, and may have executed "
              "the request: the next one goes to another member"};
        }
        std::move(done)(std::move(reply));
      },
      internal::EndpointFlags().set(endpoint));
}

// If the agent cancelled the call because it abandoned the member, changes its status to
// UNAVAILABLE, as for a lost connection, and returns true.
bool ConvertAbandonedStatus(bool abandoned, grpc::Status& status) {
  if (!abandoned || status.error_code() != grpc::StatusCode::CANCELLED) return false;
  status = {
      grpc::StatusCode::UNAVAILABLE,
      "holdfast: the member stopped responding or may have been replaced, and may have executed "
      "the request"};
  return true;
}

}  // namespace

bool NoLeaderMeansNoEffect(std::string_view path) {
  constexpr std::string_view kSingleStepPaths[] = {"/etcdserverpb.",
                                                   "/v3lockpb.",
                                                   "/v3electionpb.",
                                                   "/holdfast.v1.Mirror/",
                                                   "/holdfast.v1.Sessions/",
                                                   "/holdfast.v1.Access/WhoAmI",
                                                   "/holdfast.v1.Rollouts/CheckIn"};
  return !IsWaitingMethod(path) &&
         std::ranges::any_of(kSingleStepPaths,
                             [path](std::string_view start) { return path.starts_with(start); });
}

struct MemberCall::Attempt {
  MemberClient::Connection connection;
  grpc::ClientContext context;
  std::unique_ptr<grpc::GenericClientAsyncResponseReader> call;
  grpc::ByteBuffer response;
  grpc::Status status;
  ForwardWatchdog::Entry watched;
  std::atomic<bool> abandoned = false;
};

MemberCall::MemberCall(MemberClient* members, Envelope envelope, const grpc::ByteBuffer& request,
                       OnReply done)
    : members_(*members),
      envelope_(std::move(envelope)),
      request_(request),
      ticket_(envelope_.from_agent ? nullptr : members->Admit(request.Length())),
      done_(std::move(done)) {}

std::shared_ptr<MemberCall> MemberCall::Start(MemberClient* members, Envelope envelope,
                                              const grpc::ByteBuffer& request, OnReply done) {
  std::shared_ptr<MemberCall> call(
      new MemberCall(members, std::move(envelope), request, std::move(done)));
  call->ticket_ != nullptr || call->envelope_.from_agent
      ? call->FindMember()
      : call->End(MemberClient::OverloadedReply());
  return call;
}

void MemberCall::FindMember() {
  auto send = [self = shared_from_this()](absl::StatusOr<MemberClient::Connection> connection) {
    if (connection.ok()) return self->Send(*std::move(connection));
    self->End(self->rejected_by_.any() ? std::move(self->rejection_)
                                       : NoConnectionReply(connection.status()));
  };
  NoLeaderMeansNoEffect(envelope_.path)
      ? members_.FindConnection(envelope_.identity, std::move(send), rejected_by_)
      : members_.FindMemberWithLeader(envelope_.identity, std::move(send), rejected_by_);
}

void MemberCall::Send(MemberClient::Connection connection) {
  const auto attempt = std::make_shared<Attempt>();
  attempt->connection = std::move(connection);
  members_.PrepareContext(envelope_, attempt->connection, &attempt->context);
  {
    const std::lock_guard lock(mutex_);
    attempt_ = attempt;
    if (cancelled_) attempt->context.TryCancel();
  }
  attempt->watched = members_.watchdog().Add(attempt->connection.endpoint, KindOf(envelope_),
                                             [weak = std::weak_ptr(attempt)] {
                                               const auto current = weak.lock();
                                               if (current == nullptr) return;
                                               current->abandoned = true;
                                               current->context.TryCancel();
                                             });
  attempt->call =
      grpc::GenericStub(attempt->connection.channel)
          .PrepareUnaryCall(&attempt->context, envelope_.path, request_, members_.queue());
  attempt->call->StartCall();
  attempt->call->Finish(
      &attempt->response, &attempt->status,
      CompletionTag([self = shared_from_this(), attempt](bool) { self->OnEnd(*attempt); }));
}

void MemberCall::OnEnd(Attempt& attempt) {
  attempt.watched.reset();
  const bool unreachable = ConvertAbandonedStatus(attempt.abandoned, attempt.status);
  Reply reply =
      members_.ProcessResult(envelope_, attempt.connection, attempt.context, attempt.status);
  if (unreachable && KindOf(envelope_) == ForwardWatchdog::Kind::kRead &&
      resends_++ < kResendsMax) {
    return FindMember();
  }
  if (SaysNoLeader(reply) && !NoLeaderMeansNoEffect(envelope_.path)) {
    return HideIfOthersHaveLeader(
        members_, attempt.connection.endpoint, std::move(reply),
        [self = shared_from_this()](Reply last) { self->End(std::move(last)); });
  }
  if (SaysNoLeader(reply) || internal::Classify(reply.status, {}) == internal::Outcome::kReplaced) {
    rejected_by_[attempt.connection.endpoint] = true;
    // What a replaced store says must not hide the state of the current one.
    if (!SaysNoLeader(rejection_)) rejection_ = std::move(reply);
    rejection_.sent = false;
    return FindMember();
  }
  if (reply.status.ok()) reply.body.Swap(&attempt.response);
  if (reply.status.ok() && !reply.body.Valid()) {
    reply.status = {grpc::StatusCode::INTERNAL,
                    "holdfast: the member returned OK without a response message"};
  }
  if (!NeedsAgentsLogin(envelope_, reply.status) || std::exchange(logged_in_again_, true)) {
    return End(std::move(reply));
  }
  // The call was rejected before it had any effect, so it can be sent again.
  members_.LogInAgain(attempt.connection,
                      [self = shared_from_this(), reply = std::move(reply)](bool again) mutable {
                        again ? self->FindMember() : self->End(std::move(reply));
                      });
}

void MemberCall::End(Reply reply) {
  ticket_.reset();
  std::exchange(done_, nullptr)(std::move(reply));
}

void MemberCall::Cancel() {
  const std::lock_guard lock(mutex_);
  cancelled_ = true;
  if (const auto attempt = attempt_.lock()) attempt->context.TryCancel();
}

std::shared_ptr<MemberStream> MemberStream::Start(MemberClient* members, Envelope envelope,
                                                  absl::AnyInvocable<void() &&> opened,
                                                  OnReply ended) {
  std::shared_ptr<MemberStream> self(
      new MemberStream(members, std::move(envelope), std::move(ended)));
  self->ticket_ = members->Admit(0);
  if (self->ticket_ == nullptr) {
    self->End(MemberClient::OverloadedReply());
    return self;
  }
  members->FindMemberWithLeader(self->envelope_.identity,
                                [self, opened = std::move(opened)](
                                    absl::StatusOr<MemberClient::Connection> connection) mutable {
                                  if (!connection.ok())
                                    return self->End(NoConnectionReply(connection.status()));
                                  self->Open(*std::move(connection), std::move(opened));
                                });
  return self;
}

void MemberStream::Open(MemberClient::Connection connection, absl::AnyInvocable<void() &&> opened) {
  connection_ = std::move(connection);
  stores_version_ = members_.stores().version();
  members_.PrepareContext(envelope_, connection_, &context_);
  watched_ = members_.watchdog().Add(connection_.endpoint, ForwardWatchdog::Kind::kWait,
                                     [weak = weak_from_this()] {
                                       const auto current = weak.lock();
                                       if (current == nullptr) return;
                                       current->abandoned_ = true;
                                       current->context_.TryCancel();
                                     });
  stream_ = grpc::GenericStub(connection_.channel)
                .PrepareCall(&context_, envelope_.path, members_.queue());
  stream_->StartCall(
      CompletionTag([self = shared_from_this(), opened = std::move(opened)](bool ok) mutable {
        if (self->OnOperationDone(ok)) std::move(opened)();
      }));
}

bool MemberStream::OnOperationDone(bool ok) {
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
                CompletionTag([self = shared_from_this(), then = std::move(then)](bool ok) mutable {
                  grpc::ByteBuffer message;
                  message.Swap(&self->incoming_);
                  if (ok) self->has_responded_ = true;
                  if (self->OnOperationDone(ok)) std::move(then)(message);
                }));
}

void MemberStream::Write(const grpc::ByteBuffer& message, absl::AnyInvocable<void() &&> then) {
  const std::lock_guard lock(mutex_);
  if (finishing_) return;
  if (members_.stores().version() != stores_version_) {
    abandoned_ = true;
    return context_.TryCancel();
  }
  // A failed write is not reported, because the next read reports the same failure.
  stream_->Write(
      message, CompletionTag([self = shared_from_this(), then = std::move(then)](bool ok) mutable {
        if (ok) std::move(then)();
      }));
}

void MemberStream::EndWriting() {
  const std::lock_guard lock(mutex_);
  if (!finishing_) stream_->WritesDone(CompletionTag([self = shared_from_this()](bool) {}));
}

void MemberStream::Cancel() {
  const std::lock_guard lock(mutex_);
  cancelled_ = true;
  context_.TryCancel();
  if (!busy_) FinishLocked();
}

void MemberStream::FinishLocked() {
  if (std::exchange(finishing_, true)) return;
  stream_->Finish(&status_,
                  CompletionTag([self = shared_from_this()](bool) { self->OnFinished(); }));
}

void MemberStream::OnFinished() {
  watched_.reset();
  ConvertAbandonedStatus(abandoned_, status_);
  Reply reply = members_.ProcessResult(envelope_, connection_, context_, status_);
  if (SaysNoLeader(reply)) {
    return HideIfOthersHaveLeader(members_, connection_.endpoint, std::move(reply),
                                  [self = shared_from_this()](Reply last) {
                                    last.sent = self->has_responded_ || !SaysNoLeader(last) ||
                                                !NoLeaderMeansNoEffect(self->envelope_.path);
                                    self->End(std::move(last));
                                  });
  }
  if (!NeedsAgentsLogin(envelope_, reply.status)) return End(std::move(reply));
  // The stream's messages are not kept, so the caller has to send them again.
  LogInAgain([self = shared_from_this(), reply = std::move(reply)](bool again) mutable {
    if (again) reply.status = RetryAfterLoginStatus();
    self->End(std::move(reply));
  });
}

void MemberStream::End(Reply reply) {
  ticket_.reset();
  std::exchange(ended_, nullptr)(std::move(reply));
}

grpc::Status RetryAfterLoginStatus() {
  return {grpc::StatusCode::UNAVAILABLE,
          "holdfast: the agent had to log in again: retry the request"};
}

}  // namespace holdfast::agent
