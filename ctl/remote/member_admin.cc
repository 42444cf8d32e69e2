#include "ctl/remote/member_admin.h"

#include <algorithm>
#include <functional>
#include <memory>
#include <set>
#include <string_view>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <grpcpp/client_context.h>

#include "base/strings.h"
#include "client/call/handshake_errors.h"
#include "client/config/endpoint.h"
#include "ctl/remote/admin.h"
#include "ctl/remote/remote.h"
#include "etcd/rpc.grpc.pb.h"
#include "holdfast/members.grpc.pb.h"

namespace holdfast::ctl {
namespace {

using Kind = MemberRequest::Kind;

grpc::Status Call(const MemberRequest& what, MemberAnswer* answer,
                  const std::shared_ptr<grpc::Channel>& channel, grpc::ClientContext* context) {
  const auto cluster = etcdserverpb::Cluster::NewStub(channel);
  const auto extra = holdfast::v1::Members::NewStub(channel);
  const auto call = [&](auto& stub, auto method, auto request, auto response) {
    if constexpr (requires { request.set_id(what.id); }) request.set_id(what.id);
    if constexpr (requires { request.mutable_peerurls(); }) {
      request.mutable_peerurls()->Assign(what.peer_urls.begin(), what.peer_urls.end());
    }
    if constexpr (requires { request.mutable_peer_urls(); }) {
      request.mutable_peer_urls()->Assign(what.peer_urls.begin(), what.peer_urls.end());
    }
    if constexpr (requires { request.set_islearner(true); }) request.set_islearner(what.learner);
    grpc::Status status = (stub.*method)(context, request, &response);
    answer->header = response.header();
    answer->members = {response.members().begin(), response.members().end()};
    if constexpr (requires { response.member(); }) answer->member = response.member();
    return status;
  };
  using Cluster = etcdserverpb::Cluster::StubInterface;
  using Members = holdfast::v1::Members::StubInterface;
  switch (what.kind) {
    case Kind::kAdd:
      return call(*cluster, &Cluster::MemberAdd, etcdserverpb::MemberAddRequest(),
                  etcdserverpb::MemberAddResponse());
    case Kind::kRemove:
      return call(*cluster, &Cluster::MemberRemove, etcdserverpb::MemberRemoveRequest(),
                  etcdserverpb::MemberRemoveResponse());
    case Kind::kPromote:
      return call(*cluster, &Cluster::MemberPromote, etcdserverpb::MemberPromoteRequest(),
                  etcdserverpb::MemberPromoteResponse());
    case Kind::kUpdate:
      return call(*cluster, &Cluster::MemberUpdate, etcdserverpb::MemberUpdateRequest(),
                  etcdserverpb::MemberUpdateResponse());
    case Kind::kReplace:
      return call(*extra, &Members::MemberReplace, holdfast::v1::MemberReplaceRequest(),
                  holdfast::v1::MemberReplaceResponse());
    case Kind::kDemote:
      return call(*extra, &Members::MemberDemote, holdfast::v1::MemberDemoteRequest(),
                  holdfast::v1::MemberDemoteResponse());
  }
  return {grpc::StatusCode::INTERNAL, "unknown kind of request"};
}

bool SpeaksTls(const std::string& text, const TlsOptions& tls) {
  const auto endpoint = EndpointOf(text, tls);
  return endpoint.ok() && endpoint->tls != nullptr;
}

struct Leader {
  uint64_t id = 0;
  std::vector<std::string> endpoints;  // where it may be reached, the likeliest first
};

absl::StatusOr<Leader> FindLeader(const Common& common) {
  Leader leader;
  const std::vector<EndpointStatus> all = AskStatus(common);
  for (size_t i = 0; i < all.size(); ++i) {
    const EndpointStatus& one = all[i];
    if (!one.status.ok() || one.status->leader() == 0) continue;
    leader.id = one.status->leader();
    // As it was given: its name has no scheme.
    if (one.status->header().member_id() == leader.id) leader.endpoints = {common.endpoints[i]};
  }
  if (leader.id == 0) {
    for (const EndpointStatus& one : all) {
      if (IsAccessDenied(one.status.status())) return one.status.status();
      const std::string_view said = base::Message(one.status.status());
      if (internal::IsFailedHandshake(said)) {
        return absl::UnavailableError(fmt::format("{}: {}", one.endpoint, said));
      }
    }
    return absl::UnavailableError(
        "no endpoint knows a leader: check each with `holdfastctl status`");
  }
  if (!leader.endpoints.empty()) return leader;
  const auto members = AskMembers(common);
  if (!members.ok()) return members.status();
  for (const etcdserverpb::Member& member : members->response.members()) {
    if (member.id() != leader.id) continue;
    leader.endpoints = {member.clienturls().begin(), member.clienturls().end()};
  }
  // Who asked for TLS is not led to plain text by what a member has published.
  const auto secure = [&](const std::string& text) { return SpeaksTls(text, common.tls); };
  const bool tls_only = std::ranges::any_of(common.endpoints, secure);
  if (tls_only) std::erase_if(leader.endpoints, std::not_fn(secure));
  if (leader.endpoints.empty()) {
    return absl::NotFoundError(base::ToAbsl(
        fmt::format("the leader {:x} has published no {}client address: name it in --endpoints",
                    leader.id, tls_only ? "https:// " : "")));
  }
  return leader;
}

}  // namespace

absl::StatusOr<MemberAnswer> ChangeMembers(const Common& common, const MemberRequest& request) {
  MemberAnswer answer;
  const absl::Status status =
      SendOnce(common, common.endpoints, std::bind_front(Call, request, &answer));
  if (!status.ok()) return status;
  return answer;
}

std::map<uint64_t, std::string> AskRoles(const Common& common) {
  using holdfast::v1::MemberRole;
  std::map<uint64_t, std::string> roles;
  for (const std::string& text : common.endpoints) {
    const auto endpoint = EndpointOf(text, common.tls);
    if (!endpoint.ok()) continue;
    const absl::Duration share = common.timeout / static_cast<int64_t>(common.endpoints.size());
    holdfast::v1::MemberRolesResponse response;
    const auto ask = [&](const auto& channel, auto* context) {
      return holdfast::v1::Members::NewStub(channel)->MemberRoles(context, {}, &response);
    };
    if (!AskEndpoint(common, *endpoint, share, ask).ok()) continue;
    for (const MemberRole& role : response.roles()) {
      std::string& name = roles[role.id()];
      name = role.role() == MemberRole::VOTER     ? "voter"
             : role.role() == MemberRole::JOINING ? "joining"
                                                  : "learner";
      if (role.replaces() != 0) name += fmt::format(" for {:x}", role.replaces());
    }
    break;
  }
  return roles;
}

absl::StatusOr<uint64_t> MoveLeader(const Common& common, uint64_t to) {
  const auto leader = FindLeader(common);
  if (!leader.ok()) return leader.status();
  etcdserverpb::MoveLeaderRequest request;
  request.set_targetid(to);
  etcdserverpb::MoveLeaderResponse response;
  const absl::Status status =
      SendOnce(common, leader->endpoints, [&](const auto& channel, auto* context) {
        return etcdserverpb::Maintenance::NewStub(channel)->MoveLeader(context, request, &response);
      });
  if (!status.ok()) return status;
  return leader->id;
}

}  // namespace holdfast::ctl
