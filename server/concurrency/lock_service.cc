#include "server/concurrency/lock_service.h"

#include "server/concurrency/candidate_call.h"
#include "server/concurrency/passed_on_call.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {

LockService::LockService(std::shared_ptr<WaitingCalls> calls)
    : RpcService("v3lockpb.Lock"), calls_(std::move(calls)) {
  Serve("Lock", &LockService::Lock);
  Serve("Unlock", &LockService::Unlock);
}

UnaryReactor* LockService::Lock(CallContext* context, const v3lockpb::LockRequest* request,
                                v3lockpb::LockResponse* response) {
  Candidacy::Options options = {.terms = CallerTerms::Of(*context, calls_->runtime()),
                                .name = request->name(),
                                .lease = request->lease(),
                                .value = {},
                                .announces = false,
                                .expired = ErrMutexSessionExpired()};
  return CandidateCall::Start(calls_, context, std::move(options),
                              [response](const Candidacy::Won& won) {
                                *response->mutable_header() = won.header;
                                response->set_key(won.key);
                              });
}

UnaryReactor* LockService::Unlock(CallContext* context, const v3lockpb::UnlockRequest* request,
                                  v3lockpb::UnlockResponse* response) {
  etcdserverpb::DeleteRangeRequest deletion;
  deletion.set_key(request->key());
  auto* call = new PassedOnCall;
  call->CancelsWith(calls_->client().DeleteRange(
      CallerTerms::Of(*context, calls_->runtime()), deletion,
      [call, response](const absl::Status& status, etcdserverpb::DeleteRangeResponse* answer) {
        if (status.ok()) response->mutable_header()->Swap(answer->mutable_header());
        call->Finish(ToGrpc(status));
      }));
  return call;
}

}  // namespace holdfast::server
