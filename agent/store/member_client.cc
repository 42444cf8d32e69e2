#include "agent/store/member_client.h"

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/strings.h"
#include "client/call/grpc_time.h"
#include "client/call/outcome.h"
#include "protocol/prefix_limits.h"
#include "protocol/reasons.h"
#include "protocol/store_family.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::agent {
namespace {

using internal::Outcome;

// The time that a channel allows itself for connecting, including TLS.
constexpr absl::Duration kConnectTimeMax = absl::Milliseconds(1500);
// A member that has just been cut off needs about this long to notice that it has no leader.
constexpr absl::Duration kLeaderCheckTimeMax = absl::Seconds(2);
// A placeholder token. A cluster with auth enabled rejects it, and one without auth ignores it.
constexpr char kPlaceholderToken[] = "none";

class CompletionCallback final : public internal::Event {
 public:
  explicit CompletionCallback(absl::AnyInvocable<void(bool) &&> then) : then_(std::move(then)) {}
  void Run(bool ok) override {
    const std::unique_ptr<CompletionCallback> self(this);
    std::move(then_)(ok);
  }

 private:
  absl::AnyInvocable<void(bool) &&> then_;
};

}  // namespace

void* CompletionTag(absl::AnyInvocable<void(bool ok) &&> then) {
  return static_cast<internal::Event*>(new CompletionCallback(std::move(then)));
}

Reply NotSent(absl::StatusCode code, std::string_view why) {
  return {.status = {static_cast<grpc::StatusCode>(code),
                     fmt::format("{}{}", protocol::PhraseOf(protocol::Reason::kNotSent), why)},
          .sent = false};
}

MemberClient::Ticket MemberClient::Admit(size_t bytes) {
  Ticket ticket(this, [this, bytes](const void*) {
    --calls_;
    bytes_ -= bytes;
  });
  const bool within_limit = ++calls_ <= kForwardedCallsMax;
  if ((bytes_ += bytes) > kForwardedBytesMax || !within_limit) return nullptr;
  ++forwarded_calls_;
  return ticket;
}

Reply MemberClient::OverloadedReply() {
  return NotSent(absl::StatusCode::kResourceExhausted,
                 fmt::format("this agent forwards at most {} requests and {} MiB at a time",
                             kForwardedCallsMax, kForwardedBytesMax >> 20));
}

struct MemberClient::Search {
  Identity identity;
  OnConnection done;
  internal::EndpointFlags tried = {};
  bool prefers_leader = false;
  std::optional<Connection> without_leader = std::nullopt;
  absl::Duration connect_deadline = {};  // For the endpoint that is being tried.
};

void MemberClient::FindConnection(Identity identity, OnConnection done,
                                  internal::EndpointFlags excluded) {
  Begin(std::make_unique<Search>(Search{identity, std::move(done), excluded}));
}

void MemberClient::FindMemberWithLeader(Identity identity, OnConnection done,
                                        internal::EndpointFlags excluded) {
  const bool has_choice = dispatcher_.endpoints().count() > 1;
  Begin(std::make_unique<Search>(Search{identity, std::move(done), excluded, has_choice}));
}

void MemberClient::Begin(std::unique_ptr<Search> search) {
  internal::Logins* const logins = dispatcher_.logins();
  if (search->identity == Identity::kCaller || logins == nullptr ||
      logins->current_token().number != 0) {
    if (!dispatcher_.monitor().choosing()) return TryNext(std::move(search));
    return dispatcher_.monitor().AfterFirstChoice(
        [this, search = std::move(search)]() mutable { TryNext(std::move(search)); });
  }
  // If the login fails, continue anyway. The member's response, or the failure to reach one, gives
  // the right error.
  logins->Renew(0, std::nullopt, [this, search = std::move(search)](const absl::Status&) mutable {
    TryNext(std::move(search));
  });
}

void MemberClient::TryNext(std::unique_ptr<Search> search) {
  using Router = internal::Router;
  const absl::Duration now = absl::Nanoseconds(dispatcher_.clock()->Sample().boot_ns);
  const Router::Choice choice =
      dispatcher_.router().Choose(/*needs_quorum=*/true, search->tried, Router::Pay::kFree, now);
  if (choice.kind != Router::Choice::Kind::kTry) {
    if (search->without_leader.has_value())
      return std::move(search->done)(*std::move(search->without_leader));
    std::vector<std::string> names;
    const std::vector<internal::Endpoint> endpoints = dispatcher_.endpoints().All();
    for (size_t i = 0; i < endpoints.size(); ++i) {
      if (endpoints[i].is_vacant()) continue;
      const std::string cause = dispatcher_.connections().Cause(i);
      names.push_back(endpoints[i].name + (cause.empty() ? "" : " (" + cause + ")"));
    }
    return std::move(search->done)(absl::UnavailableError(
        fmt::format("no member can be reached: {}", fmt::join(names, ", "))));
  }
  search->tried[choice.endpoint] = true;
  search->connect_deadline = runtime_->Now() + kConnectTimeMax;
  AwaitConnected(std::move(search),
                 {choice.endpoint, dispatcher_.connections().ForTry(choice.endpoint), {}});
}

void MemberClient::AwaitConnected(std::unique_ptr<Search> search, Connection connection) {
  const grpc_connectivity_state state = connection.channel
                                            ? connection.channel->GetState(/*try_to_connect=*/true)
                                            : GRPC_CHANNEL_TRANSIENT_FAILURE;
  const absl::Duration left = search->connect_deadline - runtime_->Now();
  internal::EndpointMonitor& monitor = dispatcher_.monitor();
  if ((state == GRPC_CHANNEL_IDLE || state == GRPC_CHANNEL_CONNECTING) &&
      left > absl::ZeroDuration() && !monitor.ShouldAvoid(connection.endpoint)) {
    monitor.OnWaiting(connection.endpoint, kConnectTimeMax - left);
    const std::shared_ptr<grpc::Channel> channel = connection.channel;
    return channel->NotifyOnStateChange(
        state, internal::GrpcDeadlineIn(std::min(left, internal::EndpointAdvice::kReportEvery)),
        queue(),
        CompletionTag(
            [this, search = std::move(search), connection = std::move(connection)](bool) mutable {
              AwaitConnected(std::move(search), std::move(connection));
            }));
  }
  dispatcher_.connections().OnTry(connection.endpoint, /*reached=*/state == GRPC_CHANNEL_READY);
  if (state != GRPC_CHANNEL_READY) {
    monitor.OnNotConnected(connection.endpoint);
    dispatcher_.router().Report(connection.endpoint, Outcome::kNotSent, /*needs_quorum=*/false);
    return TryNext(std::move(search));
  }
  if (search->identity == Identity::kAgent) connection.agent_token = AgentToken();
  if (search->prefers_leader) return AskForLeader(std::move(search), std::move(connection));
  std::move(search->done)(std::move(connection));
}

// AuthStatus needs a leader but no permission. etcd may lack it or ask for a login, but says "no
// leader" first.
void MemberClient::AskForLeader(std::unique_ptr<Search> search, Connection connection) {
  const std::shared_ptr<grpc::Channel> channel = connection.channel;
  // The watchdog has a silent member probed, so that later calls avoid it.
  ForwardWatchdog::Entry watched =
      watchdog_.Add(connection.endpoint, ForwardWatchdog::Kind::kRead, [] {});
  internal::Rpc::Start(
      &dispatcher_.loop(), channel,
      {.method = internal::Method::kAuthStatus,
       .body = {},
       .require_leader = true,
       .timeout = kLeaderCheckTimeMax,
       .stores = &dispatcher_.stores()},
      [this, search = std::move(search), connection = std::move(connection),
       watched = std::move(watched)](const internal::RpcReply& reply) mutable {
        watched.reset();
        const Outcome outcome = internal::Classify(reply.status, {.sent = reply.sent});
        if (internal::Reached(outcome)) dispatcher_.monitor().OnResponse(connection.endpoint);
        dispatcher_.router().Report(connection.endpoint, outcome, /*needs_quorum=*/true);
        connection.has_leader =
            !internal::MayDifferElsewhere(outcome) || outcome == Outcome::kNoLogin;
        if (connection.has_leader) return std::move(search->done)(std::move(connection));
        if (!search->without_leader.has_value() || outcome == Outcome::kNoLeader)
          search->without_leader = std::move(connection);
        TryNext(std::move(search));
      });
}

void MemberClient::PrepareContext(const Envelope& envelope, const Connection& connection,
                                  grpc::ClientContext* context) const {
  // A deadline that is too distant is not passed to gRPC. The end of the caller's own call then
  // cancels this one.
  if (const absl::Duration left = envelope.deadline - runtime_->Now();
      left < internal::kLongestWait) {
    context->set_deadline(internal::GrpcDeadlineIn(left));
  }
  // The member's store has to be at least as new as any that the caller or the agent has seen.
  std::string seen = dispatcher_.stores().Header();
  std::string own = dispatcher_.stores().OwnHeader();
  for (const auto& [key, value] : envelope.metadata) {
    if (key == protocol::kStoreKey) {
      seen += "," + value;
    } else if (key == protocol::kOwnStoreKey) {
      own = value;  // The response is still checked against the agent's own store.
    } else {
      context->AddMetadata(key, value);
    }
  }
  if (!seen.empty()) context->AddMetadata(protocol::kStoreKey, seen);
  if (!own.empty()) context->AddMetadata(protocol::kOwnStoreKey, own);
  if (envelope.identity == Identity::kAgent)
    return internal::AddToken(connection.agent_token.token, *context);
  if (!envelope.token.empty()) {
    const bool legal = MayForward("token", envelope.token);
    return context->AddMetadata("token", legal ? envelope.token : kPlaceholderToken);
  }
  // A call without a token would be authenticated as the user in the agent's certificate (Agent
  // A1).
  if (has_certificate_ && envelope.path != internal::PathOf(internal::Method::kAuthenticate)) {
    context->AddMetadata("token", kPlaceholderToken);
  }
}

Reply MemberClient::ProcessResult(const Envelope& envelope, const Connection& connection,
                                  const grpc::ClientContext& context, const grpc::Status& status) {
  const bool of_keys = envelope.path.starts_with("/etcdserverpb.KV/");
  const bool writes = of_keys && !envelope.path.ends_with("/Range");
  // One prefix's rate must not move all callers to another member.
  const bool is_over_rate =
      !status.ok() && context.GetServerTrailingMetadata().contains(protocol::kRateLimitKey);
  const Outcome outcome =
      is_over_rate ? Outcome::kRefused : internal::Classify(status, {.write = writes});
  if (internal::Reached(outcome)) dispatcher_.monitor().OnResponse(connection.endpoint);
  // Callers disconnect, and a lock may wait indefinitely. Neither is the member's fault.
  const bool reflects_health = status.error_code() == grpc::StatusCode::UNAVAILABLE ||
                               (of_keys && status.error_code() != grpc::StatusCode::CANCELLED);
  // Nor is it the member's fault if a caller names a store that the agent has never seen.
  const bool is_own_store =
      outcome == Outcome::kReplaced &&
      dispatcher_.stores().OnError(connection.endpoint, status.error_message());
  const bool by_caller =
      is_own_store || (outcome == Outcome::kReplaced &&
                       dispatcher_.stores().MayBeBehind(
                           agent::Find(envelope.metadata, protocol::kStoreKey).value_or("")));
  if (reflects_health && !by_caller) {
    const bool responded = outcome == Outcome::kOk || outcome == Outcome::kRefused;
    dispatcher_.router().Report(connection.endpoint, outcome,
                                /*needs_quorum=*/writes || !responded);
  }
  // Reject a response from a replaced store. This happens if the newer store was seen after the
  // call began, or if the member's release does not check requests.
  if (const absl::Status replaced =
          dispatcher_.stores().Admit(internal::StoreTold(context), connection.endpoint);
      !replaced.ok() && status.ok()) {
    dispatcher_.router().Report(connection.endpoint, Outcome::kReplaced, /*needs_quorum=*/false);
    return {.status = {grpc::StatusCode::UNAVAILABLE,
                       fmt::format("holdfast: {}, and may have executed the request",
                                   base::Message(replaced))}};
  }
  Reply reply = {.status = status};
  if (envelope.identity == Identity::kCaller && envelope.token.empty() &&
      status.error_message() == server::ErrInvalidAuthToken().message()) {
    // The invalid token was the placeholder.
    reply.status = server::ToGrpc(server::ErrUserEmpty());
  }
  reply.trailers = TrailersOf(context);
  // Avoid a member whose permission data is old, because a revocation must not wait for one member
  // that is unreachable or partitioned.
  const bool outdated =
      status.ok()
          ? AgeFromTrailers(reply.trailers).age.value_or(absl::InfiniteDuration()) > kFreshWithin
          : status.error_code() == grpc::StatusCode::DEADLINE_EXCEEDED;
  if (envelope.from_agent && outdated) {
    dispatcher_.router().Report(connection.endpoint, Outcome::kOldRights, /*needs_quorum=*/false);
  }
  return reply;
}

internal::Logins::IssuedToken MemberClient::AgentToken() const {
  const internal::Logins* const logins = dispatcher_.logins();
  return logins != nullptr ? logins->current_token() : internal::Logins::IssuedToken();
}

void MemberClient::LogInAgain(const Connection& connection,
                              absl::AnyInvocable<void(bool) &&> done) {
  if (dispatcher_.logins() == nullptr) return std::move(done)(false);
  dispatcher_.logins()->Renew(connection.agent_token.number, connection.endpoint,
                              [done = std::move(done)](const absl::Status& status) mutable {
                                std::move(done)(status.ok());
                              });
}

}  // namespace holdfast::agent
