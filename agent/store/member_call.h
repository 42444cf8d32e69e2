// One call to a member, in bytes: sent once, on a connection that stands (Agent R5). Only a read
// is sent again, if its member turns out to be silent, and any call that a replaced store refused.
// Threads: all. Callbacks run inside Start or on the library's thread, and must not block.
#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <optional>

#include <grpcpp/generic/generic_stub.h>

#include "absl/functional/any_invocable.h"
#include "agent/store/members.h"

namespace holdfast::agent {

using OnReply = absl::AnyInvocable<void(Reply) &&>;

// How a stream ends that was refused for the agent's old token.
grpc::Status LoggedInAgain();

// One request, one answer.
class MemberCall : public std::enable_shared_from_this<MemberCall> {
 public:
  // `done` runs exactly once. The handle may be dropped.
  static std::shared_ptr<MemberCall> Start(Members* members, Envelope envelope,
                                           const grpc::ByteBuffer& request, OnReply done);
  void Cancel();

 private:
  struct Try;
  MemberCall(Members* members, Envelope envelope, const grpc::ByteBuffer& request, OnReply done);
  void Find();
  void Send(Members::Way way);
  void OnEnd(Try& attempt);
  void End(Reply reply);

  Members& members_;
  const Envelope envelope_;
  const grpc::ByteBuffer request_;
  Members::Ticket ticket_;
  OnReply done_;
  bool logged_in_again_ = false;
  int resends_ = 0;
  internal::EndpointFlags replaced_;  // The endpoints that have refused it for that reason.
  Reply refusal_;                     // The last of those refusals.

  std::mutex mutex_;
  bool cancelled_ = false;
  std::weak_ptr<Try> try_;
};

// Any number of both. One read and one write at a time, and none before `opened`.
class MemberStream : public std::enable_shared_from_this<MemberStream> {
 public:
  // `ended` runs exactly once: without `opened`, if nothing was sent; else after a read has found
  // the end, or after Cancel.
  static std::shared_ptr<MemberStream> Start(Members* members, Envelope envelope,
                                             absl::AnyInvocable<void() &&> opened, OnReply ended);

  // The callbacks are dropped once the stream is over.
  void Read(absl::AnyInvocable<void(grpc::ByteBuffer) &&> then);
  void Write(const grpc::ByteBuffer& message, absl::AnyInvocable<void() &&> then);
  void EndWriting();
  void Cancel();
  // The member has said inside the stream that it does not know the agent's token.
  void LogInAgain(absl::AnyInvocable<void(bool) &&> done) {
    members_.LogInAgain(way_, std::move(done));
  }

 private:
  MemberStream(Members* members, Envelope envelope, OnReply ended)
      : members_(*members), envelope_(std::move(envelope)), ended_(std::move(ended)) {}
  void Open(Members::Way way, absl::AnyInvocable<void() &&> opened);
  // What was under way is done. False: the stream is over.
  bool GoesOn(bool ok);
  void FinishLocked();
  void OnFinished();
  void End(Reply reply);

  Members& members_;
  const Envelope envelope_;
  Members::Ticket ticket_;
  OnReply ended_;
  Members::Way way_;
  grpc::ClientContext context_;
  std::unique_ptr<grpc::GenericClientAsyncReaderWriter> stream_;
  grpc::ByteBuffer incoming_;
  grpc::Status status_;
  SilenceWatch::Entry watched_;
  uint64_t stores_version_ = 0;         // when it was opened
  std::atomic<bool> given_up_ = false;  // for its member's silence

  std::mutex mutex_;
  bool busy_ = true;  // with opening or a read, whose end looks at `cancelled_`
  bool cancelled_ = false;
  bool finishing_ = false;
};

}  // namespace holdfast::agent
