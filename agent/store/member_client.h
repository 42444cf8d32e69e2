// MemberClient connects the calls that the agent forwards to the cluster (Agent R5). It chooses a
// member, attaches the caller's or the agent's credentials, and limits how many calls are in
// flight. It shares its connections, and its knowledge of each member's health, with the client
// library's own calls.
//
// To forward a call, use Admit, FindConnection and PrepareContext in that order, run the call on
// queue(), and pass its outcome to ProcessResult. MemberCall and MemberStream (member_call.h) do
// all of this.
//
// This class is thread-safe. Callbacks run inside the call or on the client library's thread, and
// must not block.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>

#include <grpcpp/channel.h>
#include <grpcpp/client_context.h>

#include "absl/functional/any_invocable.h"
#include "absl/status/statusor.h"
#include "agent/store/envelope.h"
#include "agent/store/forward_watchdog.h"
#include "base/runtime.h"
#include "client/call/dispatcher.h"

namespace holdfast::agent {

// The limits on the calls and streams in flight, and on the total size of the unary requests among
// them. A call beyond either limit fails with ResourceExhausted.
inline constexpr size_t kForwardedCallsMax = 10'000;
inline constexpr size_t kForwardedBytesMax = size_t{64} << 20;

// Returns a tag for gRPC's completion queue. Pass it to exactly one operation on
// MemberClient::queue(). When that completes, the tag runs `then` on the client library's thread
// and frees itself.
void* CompletionTag(absl::AnyInvocable<void(bool ok) &&> then);

// Returns the reply for a call that reached no member. Its message is "holdfast: not sent: WHY".
Reply NotSent(absl::StatusCode code, std::string_view why);

class MemberClient {
 public:
  // `dispatcher` is the part of the client library that owns those connections, and must outlive
  // this object. `has_certificate` is true if the agent's connections present a client certificate,
  // which could identify a user.
  MemberClient(base::Runtime* runtime, internal::Dispatcher* dispatcher, bool has_certificate)
      : runtime_(runtime),
        dispatcher_(*dispatcher),
        has_certificate_(has_certificate),
        watchdog_(runtime, dispatcher) {}

  // A Ticket counts one call and its bytes against the limits, until its last copy is destroyed.
  // Keep it until the call has ended. `bytes` is the size of a unary request, or 0 for a stream.
  // Admit returns null if a limit is reached, and OverloadedReply is the reply for that case.
  using Ticket = std::shared_ptr<const void>;
  Ticket Admit(size_t bytes);
  static Reply OverloadedReply();

  // An established connection to a member.
  struct Connection {
    // The member's index in the dispatcher's endpoints.
    size_t endpoint = 0;
    std::shared_ptr<grpc::Channel> channel;
    internal::Logins::IssuedToken agent_token;  // Set only with Identity::kAgent.
    bool has_leader = false;                    // Set only by FindMemberWithLeader.
  };
  // Receives a connection, or the reason why there is none. In that case nothing has been sent.
  using OnConnection = absl::AnyInvocable<void(absl::StatusOr<Connection>) &&>;
  // Chooses a member and connects to it. With Identity::kAgent, it first logs in if the agent has
  // credentials but no token yet. The endpoints whose bits are set in `excluded` are not tried.
  // `done` receives Unavailable if no other member can be reached.
  void FindConnection(Identity identity, OnConnection done, internal::EndpointFlags excluded = {});
  // The same for a call that cannot be sent a second time. It first asks the members in turn
  // whether they have a leader, and chooses one without a leader only if none has. With a single
  // endpoint, there is no choice and it does not ask.
  void FindMemberWithLeader(Identity identity, OnConnection done,
                            internal::EndpointFlags excluded = {});

  // Sets the deadline, the metadata and the auth token in `context`, for the call that `envelope`
  // describes.
  void PrepareContext(const Envelope& envelope, const Connection& connection,
                      grpc::ClientContext* context) const;
  // Builds the reply for a call that has ended, and reports the outcome so that it affects the
  // routing of later calls.
  Reply ProcessResult(const Envelope& envelope, const Connection& connection,
                      const grpc::ClientContext& context, const grpc::Status& status);
  // Returns the agent's current token, which is null if it has none.
  internal::Logins::IssuedToken AgentToken() const;
  // Logs in again after a member has rejected the agent's token in `connection`. `done` receives
  // whether there is a new token.
  void LogInAgain(const Connection& connection, absl::AnyInvocable<void(bool) &&> done);

  // The completion queue for forwarded calls. Make their tags with CompletionTag.
  grpc::CompletionQueue* queue() { return dispatcher_.loop().queue(); }
  // The histories of the cluster that the agent has seen. A restore or a forced recovery starts a
  // new one, after which responses from the replaced one are rejected.
  const internal::SeenStores& stores() const { return dispatcher_.stores(); }
  // Abandons the calls whose member has become unreachable.
  ForwardWatchdog& watchdog() { return watchdog_; }
  // The total number of calls that Admit has accepted.
  uint64_t forwarded_calls() const { return forwarded_calls_; }

 private:
  struct Search;
  void Begin(std::unique_ptr<Search> search);
  void TryNext(std::unique_ptr<Search> search);
  void AwaitConnected(std::unique_ptr<Search> search, Connection connection);
  void AskForLeader(std::unique_ptr<Search> search, Connection connection);

  base::Runtime* const runtime_;
  internal::Dispatcher& dispatcher_;
  const bool has_certificate_;
  ForwardWatchdog watchdog_;
  std::atomic<size_t> calls_ = 0;
  std::atomic<size_t> bytes_ = 0;
  std::atomic<uint64_t> forwarded_calls_ = 0;
};

}  // namespace holdfast::agent
