#include "server/kv/session_service.h"

#include <utility>

#include "base/check.h"
#include "server/apply/session_table.h"
#include "wire/etcd/call_terms.h"
#include "wire/grpc/grpc_status.h"

namespace holdfast::server {
namespace {

using command::v1::Command;

// Other members' opens may take the room that was made for this one. Each retry then means that
// thousands of them have succeeded.
constexpr int kOpenRetriesMax = 16;

}  // namespace

SessionService::SessionService(const MemberContext& member, const Options& options)
    : RpcService("holdfast.v1.Sessions"), member_(member), options_(options) {
  Serve("Open", &SessionService::Open);
  Serve("Close", &SessionService::Close);
}

template <class Response>
void SessionService::Propose(CallContext* context, UnaryReactor* reactor, const Command& command,
                             Response* response, int retries) {
  member_.pipeline->Propose(
      command, [this, context, reactor, command, response, retries](ApplyResult result) {
        if (!result.status.ok() && retries > 0 && result.status == ErrTooManySessions()) {
          return evictor_.MakeRoom(
              [this, context, reactor, command, response, retries](const absl::Status& room) {
                if (!room.ok()) return reactor->Finish(ToGrpc(room));
                Propose(context, reactor, command, response, retries - 1);
              });
        }
        if (result.status.ok()) {
          AddStore(context, member_.machine->store_id());
          CHECK(result.response != nullptr);
          response->Swap(static_cast<Response*>(result.response.get()));
          const int64_t revision = response->header().revision();
          FillClusterHeader(member_.ids, member_.node->status().term, response->mutable_header());
          response->mutable_header()->set_revision(revision);
        }
        reactor->Finish(ToGrpc(result.status));
      });
}

UnaryReactor* SessionService::Open(CallContext* context, const v1::SessionOpenRequest*,
                                   v1::SessionOpenResponse* response) {
  absl::Status status = member_.admission->Admit(*context, Admission::Call::kWrite);
  if (status.ok()) status = member_.admission->CheckSpace();
  if (!status.ok()) return FinishWith(context, ToGrpc(status));
  Command command;
  command.mutable_session_open()->set_session(member_.runtime->RandomNonZero());
  command.mutable_session_open()->set_ttl_ms(
      static_cast<uint64_t>(absl::ToInt64Milliseconds(options_.ttl)));
  Sign(context->caller(), &command);
  UnaryReactor* const reactor = context->DefaultReactor();
  Propose(context, reactor, command, response, kOpenRetriesMax);
  return reactor;
}

UnaryReactor* SessionService::Close(CallContext* context, const v1::SessionCloseRequest* request,
                                    v1::SessionCloseResponse* response) {
  if (absl::Status status = member_.admission->Admit(*context, Admission::Call::kWrite);
      !status.ok()) {
    return FinishWith(context, ToGrpc(status));
  }
  Command command;
  command.mutable_session_close()->set_session(request->session());
  Sign(context->caller(), &command);
  UnaryReactor* const reactor = context->DefaultReactor();
  Propose(context, reactor, command, response, /*retries=*/0);
  return reactor;
}

}  // namespace holdfast::server
