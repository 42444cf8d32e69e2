#include "server/members/cluster_service.h"

#include <optional>
#include <utility>
#include <vector>

#include "server/members/member_answer.h"
#include "server/members/member_rules.h"
#include "wire/etcd/call_terms.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

using Kind = raft::MemberChange::Kind;

}  // namespace

ClusterService::ClusterService(const MemberAnswers& answers)
    : RpcService("etcdserverpb.Cluster"), answers_(answers) {
  Serve("MemberList", &ClusterService::MemberList);
  Serve("MemberAdd", &ClusterService::MemberAdd);
  Serve("MemberRemove", &ClusterService::MemberRemove);
  Serve("MemberUpdate", &ClusterService::MemberUpdate);
  Serve("MemberPromote", &ClusterService::MemberPromote);
}

UnaryReactor* ClusterService::MemberList(CallContext* context,
                                         const etcdserverpb::MemberListRequest* request,
                                         etcdserverpb::MemberListResponse* response) {
  if (absl::Status status = answers_.admission->Admit(*context, Admission::Call::kLocal);
      !status.ok()) {
    return FinishWith(context, ToGrpc(status));
  }
  const auto fill = [this, response,
                     stranger = context->caller().kind == Caller::Kind::kMemberListOnly] {
    answers_.Fill(*answers_.node->status().membership, response);
    if (!stranger) return;
    for (etcdserverpb::Member& member : *response->mutable_members()) {
      member.clear_peerurls();
      member.clear_islearner();
    }
  };
  if (!request->linearizable()) {
    fill();
    return FinishWith(context, grpc::Status::OK);
  }
  UnaryReactor* reactor = context->DefaultReactor();
  answers_.pipeline->LinearizableRead([fill, reactor](absl::Status status) {
    if (status.ok()) fill();
    reactor->Finish(ToGrpc(status));
  });
  return reactor;
}

UnaryReactor* ClusterService::MemberAdd(CallContext* context,
                                        const etcdserverpb::MemberAddRequest* request,
                                        etcdserverpb::MemberAddResponse* response) {
  absl::StatusOr<std::vector<std::string>> urls = CheckedPeerUrls(
      std::vector<std::string>(request->peerurls().begin(), request->peerurls().end()),
      answers_.peer_tls);
  if (!urls.ok()) return FinishWith(context, ToGrpc(urls.status()));
  const raft::MemberChange change = {.kind = request->islearner() ? Kind::kAddLearner : Kind::kAdd,
                                     .id = NodeId(answers_.runtime->RandomNonZero()),
                                     .peer_urls = *std::move(urls),
                                     .replaces = {}};
  return answers_.Change(change, context, response);
}

UnaryReactor* ClusterService::MemberRemove(CallContext* context,
                                           const etcdserverpb::MemberRemoveRequest* request,
                                           etcdserverpb::MemberRemoveResponse* response) {
  const raft::MemberChange change = {
      .kind = Kind::kRemove, .id = NodeId(request->id()), .peer_urls = {}, .replaces = {}};
  return answers_.Change(change, context, response);
}

UnaryReactor* ClusterService::MemberUpdate(CallContext* context,
                                           const etcdserverpb::MemberUpdateRequest* request,
                                           etcdserverpb::MemberUpdateResponse* response) {
  absl::StatusOr<std::vector<std::string>> urls = CheckedPeerUrls(
      std::vector<std::string>(request->peerurls().begin(), request->peerurls().end()),
      answers_.peer_tls);
  if (!urls.ok()) return FinishWith(context, ToGrpc(urls.status()));
  const raft::MemberChange change = {.kind = Kind::kUpdate,
                                     .id = NodeId(request->id()),
                                     .peer_urls = *std::move(urls),
                                     .replaces = {}};
  return answers_.Change(change, context, response);
}

UnaryReactor* ClusterService::MemberPromote(CallContext* context,
                                            const etcdserverpb::MemberPromoteRequest* request,
                                            etcdserverpb::MemberPromoteResponse* response) {
  const raft::MemberChange change = {
      .kind = Kind::kPromote, .id = NodeId(request->id()), .peer_urls = {}, .replaces = {}};
  return answers_.Change(change, context, response);
}

}  // namespace holdfast::server
