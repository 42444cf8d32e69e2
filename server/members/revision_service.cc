#include "server/members/revision_service.h"

#include <fmt/format.h>

#include <utility>

#include "wire/etcd/call_terms.h"
#include "wire/grpc/grpc_status.h"

namespace holdfast::server {

RevisionService::RevisionService(const MemberContext& member)
    : RpcService("holdfast.v1.Revisions"), member_(member) {
  Serve("Raise", &RevisionService::Raise);
}

UnaryReactor* RevisionService::Raise(CallContext* context,
                                     const holdfast::v1::RaiseRevisionRequest* request,
                                     holdfast::v1::RaiseRevisionResponse* response) {
  absl::Status status = member_.admission->Admit(*context, Admission::Call::kAdmin);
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
    FillClusterHeader(member_.ids, member_.node->status().term, response->mutable_header());
    response->mutable_header()->set_revision(member_.machine->applied_state().revision);
    reactor->Finish(ToGrpc(result.status));
  };
  member_.pipeline->Propose(std::move(command), answer);
  return reactor;
}

}  // namespace holdfast::server
