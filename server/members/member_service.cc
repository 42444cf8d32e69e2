#include "server/members/member_service.h"

#include <string>
#include <vector>

#include "server/members/member_answer.h"
#include "server/members/member_rules.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

using holdfast::v1::MemberRole;

}  // namespace

MemberService::MemberService(const MemberAnswers& answers)
    : RpcService("holdfast.v1.Members"), answers_(answers) {
  Serve("MemberReplace", &MemberService::MemberReplace);
  Serve("MemberDemote", &MemberService::MemberDemote);
  Serve("MemberRoles", &MemberService::MemberRoles);
}

UnaryReactor* MemberService::MemberReplace(CallContext* context,
                                           const holdfast::v1::MemberReplaceRequest* request,
                                           holdfast::v1::MemberReplaceResponse* response) {
  std::vector<std::string> asked(request->peer_urls().begin(), request->peer_urls().end());
  if (asked.empty()) {
    const raft::NodeStatus status = answers_.node->status();
    const auto old = status.membership->peer_urls.find(NodeId(request->id()));
    if (old == status.membership->peer_urls.end()) {
      return FinishWith(context, ToGrpc(ErrMemberNotFound()));
    }
    asked = old->second;
  }
  absl::StatusOr<std::vector<std::string>> urls = CheckedPeerUrls(asked, answers_.peer_tls);
  if (!urls.ok()) return FinishWith(context, ToGrpc(urls.status()));
  const raft::MemberChange change = {.kind = raft::MemberChange::Kind::kReplace,
                                     .id = NodeId(answers_.runtime->RandomNonZero()),
                                     .peer_urls = *std::move(urls),
                                     .replaces = NodeId(request->id())};
  return answers_.Change(change, context, response);
}

UnaryReactor* MemberService::MemberDemote(CallContext* context,
                                          const holdfast::v1::MemberDemoteRequest* request,
                                          holdfast::v1::MemberDemoteResponse* response) {
  const raft::MemberChange change = {.kind = raft::MemberChange::Kind::kDemote,
                                     .id = NodeId(request->id()),
                                     .peer_urls = {},
                                     .replaces = {}};
  return answers_.Change(change, context, response);
}

UnaryReactor* MemberService::MemberRoles(CallContext* context,
                                         const holdfast::v1::MemberRolesRequest*,
                                         holdfast::v1::MemberRolesResponse* response) {
  if (absl::Status status = answers_.admission->Admit(*context, Admission::Call::kLocal);
      !status.ok()) {
    return FinishWith(context, ToGrpc(status));
  }
  const raft::NodeStatus status = answers_.node->status();
  FillClusterHeader(answers_.ids, status.term, response->mutable_header());
  for (const NodeId id : status.membership->All()) {
    MemberRole* role = response->add_roles();
    role->set_id(id.value);
    if (status.membership->IsVoter(id)) continue;
    const auto promotion = status.membership->promotions.find(id);
    const bool joining = promotion != status.membership->promotions.end();
    role->set_role(joining ? MemberRole::JOINING : MemberRole::LEARNER);
    if (joining) role->set_replaces(promotion->second.value);
  }
  return FinishWith(context, grpc::Status::OK);
}

}  // namespace holdfast::server
