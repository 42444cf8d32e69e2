#include "agent/serve/reports.h"

#include <algorithm>
#include <string>
#include <utility>

#include "agent/messages.h"
#include "agent/serve/forward.h"
#include "holdfast/client.pb.h"
#include "holdfast/rollouts.pb.h"

namespace holdfast::agent {
namespace {

constexpr absl::Duration kDisconnectReportTimeout = absl::Seconds(5);

// Returns true if the caller has no identity, and may read all mirrors nevertheless.
bool IsAnonymousReader(const ListenerConfig& listener, const Envelope& envelope) {
  return envelope.identity == Identity::kCaller && envelope.token.empty() && !listener.by_token;
}

bool ConcernsOnlyMirrors(const AgentMirrors& mirrors, const v1::ReportRequest& report) {
  const auto is_mirrored = [&mirrors](const v1::PrefixReport& one) {
    const auto is_inside = [&one](const auto& live) {
      return live.key().starts_with(one.prefix());
    };
    return mirrors.Containing(KeySpan::OfPrefix(one.prefix())) != nullptr &&
           std::ranges::all_of(one.live_keys(), is_inside);
  };
  return (report.leaving() || !report.prefixes().empty()) &&
         std::ranges::all_of(report.prefixes(), is_mirrored);
}

// The response to a check-in may have proposed values, so a prefix of which the agent serves only
// committed data does not count.
bool ConcernsOnlyMirrors(const AgentMirrors& mirrors, const v1::CheckInRequest& check_in) {
  const auto allows_trials = [&mirrors](const v1::MirrorCheckIn& one) {
    const AgentMirror* const mirror = mirrors.Containing(KeySpan::OfPrefix(one.prefix()));
    return mirror != nullptr && !mirror->impl().policy().no_trials() &&
           mirror->impl().policy().rule() != Policy::Rule::kFailClosed;
  };
  return std::ranges::all_of(check_in.mirrors(), allows_trials) &&
         std::ranges::all_of(check_in.hanging(), allows_trials);
}

template <class Request>
void ForwardForReader(const AgentContext& agent, const std::shared_ptr<Call>& call,
                      const grpc::ByteBuffer& bytes) {
  Envelope envelope = call->ToEnvelope(agent.runtime);
  if (!IsAnonymousReader(call->listener(), envelope)) return ForwardUnary(agent, call, bytes);
  Request request;
  if (const absl::Status bad = DecodeRequest(bytes, &request); !bad.ok()) return call->Reject(bad);
  if (!ConcernsOnlyMirrors(agent.mirrors, request)) return ForwardUnary(agent, call, bytes);
  // A field of a later release could name another prefix.
  request.DiscardUnknownFields();
  envelope.identity = Identity::kAgent;
  ForwardUnary(agent, call, std::move(envelope), Encode(request),
               [call](const Reply& reply) { Relay(*call, reply); });
}

}  // namespace

void ServeReport(const AgentContext& agent, const std::shared_ptr<Call>& call,
                 const grpc::ByteBuffer& bytes) {
  ForwardForReader<v1::ReportRequest>(agent, call, bytes);
}

void ServeCheckIn(const AgentContext& agent, const std::shared_ptr<Call>& call,
                  const grpc::ByteBuffer& bytes) {
  ForwardForReader<v1::CheckInRequest>(agent, call, bytes);
}

void ReportDisconnect(const AgentContext& agent, const ListenerConfig& listener, Envelope envelope,
                      std::string_view client_id) {
  v1::ReportRequest report;
  report.set_client_id(std::string(client_id));
  report.set_leaving(true);
  report.set_disconnected(true);
  if (IsAnonymousReader(listener, envelope)) envelope.identity = Identity::kAgent;
  envelope.path = "/holdfast.v1.Mirror/Report";
  envelope.deadline = agent.runtime.Now() + kDisconnectReportTimeout;
  MemberCall::Start(&agent.members, std::move(envelope), Encode(report), [](const Reply&) {});
}

}  // namespace holdfast::agent
