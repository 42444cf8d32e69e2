#include "agent/serve/site_routes.h"

#include <algorithm>
#include <string>
#include <string_view>
#include <unordered_map>

#include "agent/common/messages.h"
#include "agent/serve/load.h"
#include "agent/serve/reports.h"
#include "agent/serve/trailers.h"
#include "agent/serve/watch_call.h"
#include "etcd/auth.pb.h"
#include "protocol/site_agents.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::agent {
namespace {

absl::Status NotServedBySiteAgent() {
  return absl::UnimplementedError(
      "holdfast: a site agent only feeds mirrors: list it in site_agents, and the members in "
      "endpoints");
}

// Serves the revision query of a machine's agent (Agent R1). The mirror catches up first, so that
// the caller's next freshness probe gets it that far too.
void ServeRevisionQuery(const AgentContext& agent, const std::shared_ptr<Call>& call,
                        const grpc::ByteBuffer& bytes) {
  etcdserverpb::RangeRequest request;
  if (const absl::Status bad = DecodeRequest(bytes, &request); !bad.ok()) return call->Reject(bad);
  if (!request.holdfast_epoch() || !request.count_only() || !request.range_end().empty())
    return call->Reject(NotServedBySiteAgent());
  const KeySpan key = KeySpan::Of(request.key(), "");
  AgentMirror* const mirror = agent.mirrors.Containing(key);
  if (mirror == nullptr) return call->Reject(NotMirroredBySiteAgent(request.key()));
  const absl::Status allowed = agent.site_readers->CheckPermission(call->site_reader(), &key);
  if (!allowed.ok()) return call->Reject(allowed);
  const absl::Duration timeout = std::min(call->context().TimeLeft(), CatchUp::kQueryTimeMax);
  mirror->catch_up().AwaitCurrent(timeout, [call, mirror](CatchUp::Verdict verdict) {
    if (verdict != CatchUp::Verdict::kCurrent) return call->Reject(server::ErrNoLeader());
    const Position position = mirror->position();
    etcdserverpb::RangeResponse response;
    response.mutable_header()->set_cluster_id(position.origin.store.cluster_id);
    response.mutable_header()->set_revision(position.revision);
    response.set_holdfast_epoch(position.epoch);
    Metadata trailers;
    AddStoreTrailers(position.origin.store, &trailers);
    call->Respond(Encode(response), trailers);
  });
}

// A client asks this before it moves here from a site agent that is further away, and to recognize
// a remembered address.
void ServeLeaderCheck(const AgentContext& agent, const std::shared_ptr<Call>& call,
                      const grpc::ByteBuffer& /*bytes*/) {
  const AgentMirror& mirror = *agent.mirrors.all().front();
  if (call->context().Metadata("hasleader").has_value() &&
      !mirror.impl().RecordsFreshness().Within(protocol::kSiteDataAgeMax, Proof::kProven)) {
    return call->Reject(server::ErrNoLeader());
  }
  etcdserverpb::AuthStatusResponse response;
  response.mutable_header()->set_cluster_id(mirror.position().origin.store.cluster_id);
  call->Respond(Encode(response), {});
}

}  // namespace

void RouteSiteCall(const AgentContext& agent, const std::shared_ptr<Call>& call) {
  using Serve =
      void (*)(const AgentContext&, const std::shared_ptr<Call>&, const grpc::ByteBuffer&);
  static const auto& methods = *new std::unordered_map<std::string_view, Serve>{
      {"/holdfast.v1.Mirror/Load", ServeLoad},
      {"/holdfast.v1.Mirror/Report", ServeReport},
      {"/holdfast.v1.Rollouts/CheckIn", ServeCheckIn},
      {"/etcdserverpb.KV/Range", ServeRevisionQuery},
      {"/etcdserverpb.Auth/AuthStatus", ServeLeaderCheck}};
  if (call->path() == "/etcdserverpb.Watch/Watch") return ServeWatch(agent, call);
  const auto method = methods.find(call->path());
  if (method == methods.end()) return call->Reject(NotServedBySiteAgent());
  Call::ReadRequest(call, [&agent, call, serve = method->second](const grpc::ByteBuffer& bytes) {
    serve(agent, call, bytes);
  });
}

}  // namespace holdfast::agent
