#include "server/members/store_service.h"

#include <utility>

#include "base/log.h"
#include "server/members/store_record.h"
#include "server/request/admission.h"
#include "server/request/response_helpers.h"
#include "wire/grpc/grpc_status.h"

namespace holdfast::server {
namespace {

absl::StatusOr<command::v1::Command> KeepCommandFor(const MemberContext& member,
                                                    const holdfast::v1::KeepStoreRequest& request) {
  const protocol::StoreId own = member.machine->store_id();
  if (!own.known() || protocol::StoreId::Parse(request.store()) != own) {
    return absl::FailedPreconditionError(
        "holdfast: nothing was changed, because this member's store is " + own.ToText());
  }
  std::vector<protocol::StoreId> others;
  for (const std::string& text : request.over()) {
    const auto other = protocol::StoreId::Parse(text);
    if (!other.has_value())
      return absl::InvalidArgumentError("holdfast: a store id must be CLUSTER.INCARNATION.TIME");
    others.push_back(*other);
  }
  return KeepStoreCommand(*member.machine, member.runtime->WallTime(), others);
}

}  // namespace

StoreService::StoreService(MemberContext member)
    : RpcService("holdfast.v1.Stores"), member_(std::move(member)) {
  Serve("Keep", &StoreService::Keep);
}

UnaryReactor* StoreService::Keep(CallContext* context,
                                 const holdfast::v1::KeepStoreRequest* request,
                                 holdfast::v1::KeepStoreResponse* response) {
  const absl::Status admitted = member_.admission->Admit(*context, Admission::Call::kAdmin);
  if (!admitted.ok()) return FinishWith(context, ToGrpc(admitted));
  UnaryReactor* const reactor = context->DefaultReactor();
  member_.pipeline->LinearizableRead([=, this](const absl::Status& caught_up) {
    auto command = caught_up.ok() ? KeepCommandFor(member_, *request) : caught_up;
    if (!command.ok()) return reactor->Finish(ToGrpc(command.status()));
    member_.pipeline->Propose(*std::move(command), [=, this](const ApplyResult& result) {
      response->set_store(member_.machine->store_id().ToText());
      if (result.status.ok()) LOG_INFO("an operator has chosen this store, {}", response->store());
      reactor->Finish(ToGrpc(result.status));
    });
  });
  return reactor;
}

}  // namespace holdfast::server
