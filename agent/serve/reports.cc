#include "agent/serve/reports.h"

#include <algorithm>
#include <functional>
#include <string>
#include <utility>

#include "agent/common/messages.h"
#include "agent/serve/forward.h"
#include "agent/store/feeder_call.h"
#include "base/strings.h"
#include "holdfast/client.pb.h"
#include "holdfast/rollouts.pb.h"
#include "protocol/site_agents.h"

namespace holdfast::agent {
namespace {

constexpr absl::Duration kDisconnectReportTimeout = absl::Seconds(5);
// This is above a library's own time limits.
constexpr absl::Duration kReportTimeMax = absl::Seconds(15);

// Returns true if the caller has no identity of its own, and may read all mirrors nevertheless.
bool UsesAgentsPermissions(const ListenerConfig& listener, const Envelope& envelope) {
  return envelope.identity == Identity::kAgent || (envelope.token.empty() && !listener.by_token);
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

// Sends the call with the agent's identity, through its site agent if one feeds it (Site S8).
void SendAsAgent(const AgentContext& agent, Envelope envelope, const grpc::ByteBuffer& request,
                 OnReply done) {
  envelope.identity = Identity::kAgent;
  internal::MirrorSet::Feeder feeder;
  if (agent.engine.mirrors() != nullptr) feeder = agent.engine.mirrors()->feeder();
  if (feeder.is_site_agent && feeder.channel != nullptr)
    return CallFeeder(agent.members, std::move(feeder.channel), envelope, request, std::move(done));
  MemberCall::Start(&agent.members, std::move(envelope), request, std::move(done));
}

// Returns the envelope with which a site agent passes on a call. It has nothing that the caller has
// chosen, except its deadline (Site S7).
Envelope EnvelopeAtSite(const Call& call, const Envelope& incoming) {
  v1::SiteCaller caller;
  caller.set_address(call.site_reader().address);
  caller.set_user(base::Printable(call.site_reader().user));
  caller.set_certificate_end(call.site_reader().certificates.own_end);
  return {.path = incoming.path,
          .metadata = {{protocol::kSiteCallerKey, caller.SerializeAsString()}},
          .deadline = incoming.deadline};
}

template <class List, class Predicate>
void RemoveUnless(List* list, Predicate keeps) {
  list->erase(std::remove_if(list->begin(), list->end(), std::not_fn(keeps)), list->end());
}

// These two remove what concerns a prefix that the caller may not read here. The member would
// judge it by the site agent's permissions.
void RemoveForbidden(const auto& may_read, v1::ReportRequest* report) {
  RemoveUnless(report->mutable_prefixes(), may_read);
  for (v1::PrefixReport& mirror : *report->mutable_prefixes()) {
    RemoveUnless(mirror.mutable_live_keys(),
                 [&mirror](const auto& live) { return live.key().starts_with(mirror.prefix()); });
  }
}
void RemoveForbidden(const auto& may_read, v1::CheckInRequest* check_in) {
  RemoveUnless(check_in->mutable_mirrors(), may_read);
  RemoveUnless(check_in->mutable_hanging(), may_read);
}

template <class Request>
void ForwardForReader(const AgentContext& agent, const std::shared_ptr<Call>& call,
                      const grpc::ByteBuffer& bytes) {
  const bool is_at_site = call->listener().is_site;
  Envelope envelope = call->ToEnvelope(agent.runtime);
  if (!is_at_site && !UsesAgentsPermissions(call->listener(), envelope))
    return ForwardUnary(agent, call, bytes);
  Request request;
  if (const absl::Status bad = DecodeRequest(bytes, &request); !bad.ok()) return call->Reject(bad);
  if (is_at_site) {
    const SiteReader& reader = call->site_reader();
    if (absl::Status known = agent.site_readers->CheckPermission(reader, nullptr); !known.ok())
      return call->Reject(known);
    const auto may_read = [&](const auto& mirror) {
      const KeySpan keys = KeySpan::OfPrefix(mirror.prefix());
      return agent.mirrors.Containing(keys) != nullptr &&
             agent.site_readers->CheckPermission(reader, &keys).ok();
    };
    RemoveForbidden(may_read, &request);
    envelope = EnvelopeAtSite(*call, envelope);
  } else if (!ConcernsOnlyMirrors(agent.mirrors, request)) {
    return ForwardUnary(agent, call, bytes);
  }
  // A field of a later release could name another prefix.
  request.DiscardUnknownFields();
  envelope.deadline = std::min(envelope.deadline, agent.runtime.Now() + kReportTimeMax);
  SendAsAgent(agent, std::move(envelope), Encode(request),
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

void ReportDisconnect(const AgentContext& agent, const Call& call, Envelope envelope,
                      std::string_view client_id) {
  v1::ReportRequest report;
  report.set_client_id(std::string(client_id));
  report.set_leaving(true);
  report.set_disconnected(true);
  envelope.path = "/holdfast.v1.Mirror/Report";
  envelope.deadline = agent.runtime.Now() + kDisconnectReportTimeout;
  const auto ignore = [](const Reply&) {};
  if (call.listener().is_site) {
    if (agent.site_readers->CheckPermission(call.site_reader(), nullptr).ok())
      SendAsAgent(agent, EnvelopeAtSite(call, envelope), Encode(report), ignore);
  } else if (UsesAgentsPermissions(call.listener(), envelope)) {
    SendAsAgent(agent, std::move(envelope), Encode(report), ignore);
  } else {
    MemberCall::Start(&agent.members, std::move(envelope), Encode(report), ignore);
  }
}

}  // namespace holdfast::agent
