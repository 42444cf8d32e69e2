// gRPC calls from the agent to a member, with raw bytes as messages. A call is sent once, on an
// established connection (Agent R5). There are exceptions: a read is sent again if its member turns
// out to be unreachable, and a unary call is sent again if it certainly had no effect because its
// member has no leader, or because a restore or a forced recovery has replaced that member's data.
// A unary call with the agent's own credentials is also repeated once if it was rejected for a
// missing login. No call ends with "no leader" while another member has one (Agent R11).
//
// These classes are thread-safe. Callbacks run inside Start or on the client library's thread, and
// must not block.
#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <optional>
#include <string_view>

#include <grpcpp/generic/generic_stub.h>

#include "absl/functional/any_invocable.h"
#include "agent/store/member_client.h"

namespace holdfast::agent {

using OnReply = absl::AnyInvocable<void(Reply) &&>;

// Returns the status for a stream that was rejected because the agent's token was outdated. It
// tells the caller to retry.
grpc::Status RetryAfterLoginStatus();

// Returns true if "no leader" proves that a call of this method had no effect. A member may already
// have queued a lock or a campaign, and removes it later even if another member has granted it
// meanwhile. Some of Holdfast's own methods write in several steps, and so may those of later
// releases.
bool NoLeaderMeansNoEffect(std::string_view path);

// A unary call.
class MemberCall : public std::enable_shared_from_this<MemberCall> {
 public:
  // Starts the call. `members` chooses the member, and must outlive the call. `envelope` has the
  // method, credentials, metadata and deadline. `done` runs exactly once, even if the returned
  // pointer is dropped.
  static std::shared_ptr<MemberCall> Start(MemberClient* members, Envelope envelope,
                                           const grpc::ByteBuffer& request, OnReply done);
  // Cancels the call without waiting. `done` still runs, and the member may have executed the
  // request.
  void Cancel();

 private:
  struct Attempt;
  MemberCall(MemberClient* members, Envelope envelope, const grpc::ByteBuffer& request,
             OnReply done);
  void FindMember();
  void Send(MemberClient::Connection connection);
  void OnEnd(Attempt& attempt);
  void End(Reply reply);

  MemberClient& members_;
  const Envelope envelope_;
  const grpc::ByteBuffer request_;
  MemberClient::Ticket ticket_;
  OnReply done_;
  bool logged_in_again_ = false;
  int resends_ = 0;
  internal::EndpointFlags rejected_by_;  // These have no leader, or belong to a replaced store.
  Reply rejection_;                      // One of their responses.

  std::mutex mutex_;
  bool cancelled_ = false;
  std::weak_ptr<Attempt> attempt_;
};

// A bidirectional stream. At most one read and one write may be in flight, and none before `opened`
// has run.
class MemberStream : public std::enable_shared_from_this<MemberStream> {
 public:
  // Starts the stream. `opened` runs once it is open at a member. `ended` runs exactly once. If
  // nothing was sent, it runs without `opened`. Otherwise it runs after a read has reached the end
  // of the stream, or after Cancel. Keep the returned pointer, which is never null, and read to the
  // end or cancel. `members` and `envelope` are as for MemberCall::Start.
  static std::shared_ptr<MemberStream> Start(MemberClient* members, Envelope envelope,
                                             absl::AnyInvocable<void() &&> opened, OnReply ended);

  // `then` runs when a message has been read or written. It is dropped once the stream has ended. A
  // failed write drops it too, and the next read then ends the stream.
  void Read(absl::AnyInvocable<void(grpc::ByteBuffer) &&> then);
  void Write(const grpc::ByteBuffer& message, absl::AnyInvocable<void() &&> then);
  // Half-closes the stream. Responses can still be read.
  void EndWriting();
  void Cancel();
  // Call this if a message in the stream says that the member does not accept the agent's token.
  // `done` receives whether the agent has a new token.
  void LogInAgain(absl::AnyInvocable<void(bool) &&> done) {
    members_.LogInAgain(connection_, std::move(done));
  }

 private:
  MemberStream(MemberClient* members, Envelope envelope, OnReply ended)
      : members_(*members), envelope_(std::move(envelope)), ended_(std::move(ended)) {}
  void Open(MemberClient::Connection connection, absl::AnyInvocable<void() &&> opened);
  // Handles the completion of the open or of a read. Returns false if the stream has ended.
  bool OnOperationDone(bool ok);
  void FinishLocked();
  void OnFinished();
  void End(Reply reply);

  MemberClient& members_;
  const Envelope envelope_;
  MemberClient::Ticket ticket_;
  OnReply ended_;
  MemberClient::Connection connection_;
  grpc::ClientContext context_;
  std::unique_ptr<grpc::GenericClientAsyncReaderWriter> stream_;
  grpc::ByteBuffer incoming_;
  grpc::Status status_;
  ForwardWatchdog::Entry watched_;
  uint64_t stores_version_ = 0;          // The version of the known stores at the time of opening.
  std::atomic<bool> abandoned_ = false;  // The member is unreachable or was replaced.
  std::atomic<bool> has_responded_ = false;

  std::mutex mutex_;
  bool busy_ = true;  // The open or a read is in flight. Its completion checks `cancelled_`.
  bool cancelled_ = false;
  bool finishing_ = false;
};

}  // namespace holdfast::agent
