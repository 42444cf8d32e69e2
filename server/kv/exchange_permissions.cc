// Authorizes each request on the batch stream in the same way as the auth interceptor authorizes
// the equivalent unary call (Auth P5).
#include <utility>

#include "server/kv/exchange_request.h"
#include "server/kv/exchange_stream.h"

namespace holdfast::server {
namespace {

absl::Status CheckKeyPermissions(const CallerPermissions& permissions,
                                 const v1::ExchangeRequest& request) {
  switch (request.request_case()) {
    case v1::ExchangeRequest::kRange:
      return permissions.CheckRequest(request.range());
    case v1::ExchangeRequest::kPut:
      return permissions.CheckRequest(request.put());
    case v1::ExchangeRequest::kDeleteRange:
      return permissions.CheckRequest(request.delete_range());
    case v1::ExchangeRequest::kTxn:
      return permissions.CheckRequest(request.txn());
    case v1::ExchangeRequest::REQUEST_NOT_SET:
      break;
  }
  return permissions.CheckUser();
}

}  // namespace

void ExchangeStream::Judge(const BatchPtr& batch, const Slots& slots,
                           const std::optional<absl::Status>& caught_up) {
  const CallerPermissions permissions = host_->admission->RightsOf(caller_, *host_->machine);
  const Caller as_denied = {Caller::Kind::kDeniedUser, caller_.user_id, caller_.password_id};
  Slots writes, linearizable, serializable, to_recheck, denied;
  for (const uint32_t slot : slots) {
    const v1::ExchangeRequest& request = batch->request(slot);
    const bool write = IsWrite(request);
    Slots& kind = write ? writes : WantsSerializable(request) ? serializable : linearizable;
    // A linearizable read is authorized when it is executed, which is after a ReadIndex anyway.
    const bool later =
        &kind == &linearizable && !permissions.has_age_limit() && audit_hook_ == nullptr;
    absl::Status verdict =
        later ? permissions.CheckUser() : CheckKeyPermissions(permissions, request);
    if (!verdict.ok() && !caught_up.has_value()) {
      to_recheck.push_back(slot);
      continue;
    }
    const auto settle = write ? &Admission::SettledForWrite : &Admission::Settled;
    if (caught_up.has_value()) verdict = settle(std::move(verdict), *caught_up);
    if (!verdict.ok() && audit_hook_ != nullptr)
      audit_hook_->OnRejected(RequestIn(request), verdict);
    // A denied write in a write session is still proposed, because an earlier attempt may have
    // taken effect and only the state machine knows that (Auth P7).
    const bool lookup_only = write && request.has_session() && absl::IsPermissionDenied(verdict);
    if (verdict.ok() || lookup_only) verdict = Admit(request, lookup_only ? as_denied : caller_);
    if (verdict.ok()) {
      (lookup_only ? denied : kind).push_back(slot);
    } else {
      AnswerError(batch, slot, verdict);
    }
  }
  if (!writes.empty()) Propose(batch, writes, caller_);
  if (!denied.empty()) Propose(batch, denied, as_denied);
  if (!linearizable.empty()) ReadLinearizable(batch, std::move(linearizable));
  if (!serializable.empty()) ReadSerializable(batch, serializable, /*may_refresh=*/true);
  if (to_recheck.empty()) return;
  host_->admission->CatchUp([self = shared_from_this(), batch, to_recheck](absl::Status status) {
    self->Judge(batch, to_recheck, std::move(status));
    absl::MutexLock lock(&self->mutex_);
    self->Flush();
  });
}

}  // namespace holdfast::server
