#include "server/members/revision_service.h"

#include <fmt/format.h>

#include <utility>

#include "server/apply/level.h"
#include "wire/etcd/call_terms.h"
#include "wire/grpc/grpc_status.h"

namespace holdfast::server {

RevisionService::RevisionService(const MemberIds& ids, const raft::RaftNode* node,
                                 const KvStateMachine* machine, RequestPipeline* pipeline,
                                 const Admission* admission, LevelCheck* level_check)
    : RpcService("holdfast.v1.Revisions"),
      ids_(ids),
      node_(node),
      machine_(machine),
      pipeline_(pipeline),
      admission_(admission),
      level_check_(level_check) {
  Serve("Raise", &RevisionService::Raise);
}

UnaryReactor* RevisionService::Raise(CallContext* context,
                                     const holdfast::v1::RaiseRevisionRequest* request,
                                     holdfast::v1::RaiseRevisionResponse* response) {
  absl::Status status = admission_->Admit(*context, Admission::Call::kAdmin);
  if (status.ok() && (request->revision() < 1 || request->revision() > kRaisedRevisionMax)) {
    status = absl::InvalidArgumentError(
        fmt::format("holdfast: the revision must be from 1 to {}", kRaisedRevisionMax));
  }
  if (!status.ok()) return FinishWith(context, ToGrpc(status));
  command::v1::Command command;
  Sign(context->caller(), &command);
  command.mutable_raise_revision()->set_revision(request->revision());
  UnaryReactor* const reactor = context->DefaultReactor();
  const auto answer = [this, response, reactor](const ApplyResult& result) {
    FillClusterHeader(ids_, node_->status().term, response->mutable_header());
    response->mutable_header()->set_revision(machine_->applied_state().revision);
    reactor->Finish(ToGrpc(result.status));
  };
  level_check_->Check(kRaiseRevisionLevel, Consent::kAll,
                      [this, command, reactor, answer](const absl::Status& agreed) mutable {
                        if (!agreed.ok()) return reactor->Finish(ToGrpc(agreed));
                        pipeline_->Propose(std::move(command), answer);
                      });
  return reactor;
}

}  // namespace holdfast::server
