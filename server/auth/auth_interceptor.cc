#include "server/auth/auth_interceptor.h"

#include "base/log.h"
#include "base/log_limit.h"
#include "server/apply/kv_validate.h"
#include "server/auth/call_audit.h"
#include "server/auth/rpc_permissions.h"
#include "server/request/client_access.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

using google::protobuf::Message;

class MethodAuthorizer final : public CallInterceptor {
 public:
  MethodAuthorizer(const RpcPermission& permission, const AuthHost& host, Identities* identities)
      : permission_(permission), host_(host), identities_(identities) {}

  bool AllowsImmediately(CallContext* context, const Message* request) const override {
    Caller caller;
    if (!CheckCallersStore(*context, host_.store).ok()) return false;
    if (NeedsReadIndex(*context) || !Authorize(*context, request, std::nullopt, &caller).ok())
      return false;
    RecordDecision(context, request, caller, absl::OkStatus());
    return true;
  }

  void CheckAsync(CallContext* context, const Message* request, DoneCallback done) const override {
    if (const absl::Status replaced = CheckCallersStore(*context, host_.store); !replaced.ok()) {
      RecordDecision(context, request, Caller(), replaced);
      // A provisional store may yet become the caller's, so it says only that it has to wait.
      const bool is_provisional = host_.machine->served_store() != host_.machine->store_id();
      if (!is_provisional && absl::IsUnavailable(replaced) && host_.access != nullptr) {
        host_.access->RecordCheck(ClientAccess::CredentialOfStore(host_.machine->store_id()),
                                  context->certificate_name(), context->peer(),
                                  "it has seen a store that has replaced this one");
      }
      return done(
          ToGrpc(is_provisional && absl::IsUnavailable(replaced) ? ErrNoLeader() : replaced));
    }
    const bool needs_read_index = NeedsReadIndex(*context);
    auto decide = [=, this, done = std::move(done)](const absl::Status& caught_up) {
      const std::optional<absl::Duration> age = host_.admission->Age();
      Caller caller;
      absl::Status verdict = Authorize(*context, request, caught_up, &caller);
      if (needs_read_index) verdict.Update(caught_up);
      if (!verdict.ok()) host_.AddAgeTrailers(context, age);
      if (HasMode(RpcPermission::CheckMode::kMemberList) && verdict == ErrUserEmpty())
        LogMemberListHint();
      RecordDecision(context, request, caller, verdict);
      done(ToGrpc(verdict));
    };
    if (needs_read_index) return host_.pipeline->LinearizableRead(std::move(decide));
    // Does not wait for the replay, because the client gets a response sooner from another member.
    if (host_.is_replaying_log()) return decide(ErrNoLeader());
    host_.admission->CatchUp(std::move(decide));
  }

 private:
  bool HasMode(RpcPermission::CheckMode mode) const { return permission_.mode == mode; }
  bool NeedsReadIndex(const CallContext& context) const {
    return host_.is_tentative() ||
           (HasMode(RpcPermission::CheckMode::kAfterReadIndex) &&
            (!host_.machine->auth()->never_modified() || context.caller().certificates.own != 0));
  }

  bool WritesKeys(const Message* request) const {
    if (!HasMode(RpcPermission::CheckMode::kSessionWrite)) return false;
    const auto* const txn = dynamic_cast<const etcdserverpb::TxnRequest*>(request);
    return txn == nullptr || !IsReadOnly(*txn);
  }

  void LogMemberListHint() const {
    if (const auto suppressed = hint_log_limit_.Allow()) {
      LOG_WARN(
          "refused the member list to a client that has not logged in. Patroni and `etcdctl "
          "--cluster` ask for it first, and need --auth-open-member-list{}",
          base::SuppressedSuffix(*suppressed));
    }
  }

  void RecordDecision(CallContext* context, const Message* request, const Caller& caller,
                      const absl::Status& verdict) const {
    if (verdict.ok()) context->set_caller(caller);
    // A mirror that is no user cannot report that it is locked out.
    if (is_mirror_load_ && host_.access != nullptr && !absl::IsUnavailable(verdict)) {
      const bool is_known = verdict.ok() || caller.kind == Caller::Kind::kUser;
      host_.access->RecordCheck("user", context->certificate_name(), context->peer(),
                                is_known ? "" : "it is not logged in as an existing user");
    }
    if (host_.audit == nullptr && ReasonOfCall(permission_, *context, request).empty()) return;
    std::shared_ptr<AuditHook> audit_hook =
        AuditCall(host_, permission_, *context, caller, request, verdict.ok());
    verdict.ok() ? context->set_audit_hook(std::move(audit_hook)) : audit_hook->OnEnd(verdict);
  }

  // Identifies the caller, stores it in `found`, and checks its permissions. `caught_up` is the
  // result of catching up with the leader, or nullopt if that has not been tried yet.
  absl::Status Authorize(const CallContext& context, const Message* request,
                         const std::optional<absl::Status>& caught_up, Caller* found) const {
    if (HasMode(RpcPermission::CheckMode::kHealth)) return absl::OkStatus();
    if (host_.is_replaying_log()) return ErrRightsTooOld("this member is still catching up");
    const std::shared_ptr<const AuthTables> tables = host_.machine->auth();
    if (absl::Status status = host_.CheckBootstrapped(*tables); !status.ok()) return status;
    const CallerCertificates certificates = context.caller().certificates;
    if (tables->IsRevoked(certificates)) return ErrPermissionDenied();
    if (permission_.check == nullptr) return absl::OkStatus();
    auto [caller, newer_than_tables] = identities_->Identify(context, *tables);
    if (newer_than_tables && (!caught_up.has_value() || (tables->enabled() && !caught_up->ok()))) {
      return ErrLoginTooNew();
    }
    absl::Status verdict;
    if (tables->enabled()) {
      verdict = permission_.check(host_.admission->RightsOf(caller, *host_.machine), request);
    }
    if (!verdict.ok() && HasMode(RpcPermission::CheckMode::kMemberList) &&
        host_.opens_member_list && caller.kind != Caller::Kind::kUser) {
      *found = {Caller::Kind::kMemberListOnly};
      return absl::OkStatus();
    }
    if (caught_up.has_value()) {
      const auto settle = WritesKeys(request) ? &Admission::SettledForWrite : &Admission::Settled;
      verdict = settle(std::move(verdict), *caught_up);
      if (HasMode(RpcPermission::CheckMode::kDeniedPerRequest) && !absl::IsUnavailable(verdict))
        verdict = {};
      if (HasMode(RpcPermission::CheckMode::kSessionWrite) && absl::IsPermissionDenied(verdict) &&
          caller.kind == Caller::Kind::kUser && context.Metadata(kSessionKey).has_value()) {
        caller.kind = Caller::Kind::kDeniedUser;
        verdict = {};
      }
    }
    caller.certificates = certificates;
    *found = caller;
    return verdict;
  }

  const RpcPermission& permission_;
  const bool is_mirror_load_ = permission_.path == "/holdfast.v1.Mirror/Load";
  const AuthHost& host_;
  Identities* const identities_;
  mutable base::LogLimit hint_log_limit_{1, std::chrono::minutes(10)};
};

}  // namespace

absl::Status AuthInterceptor::Install(RpcService* service) {
  for (size_t i = 0; i < service->methods().size(); ++i) {
    const std::string& path = service->methods()[i].path;
    const RpcPermission* const permission = FindRpcPermission(path);
    if (permission == nullptr) {
      return absl::InternalError(
          path + " has no permission rule, which is a bug in holdfastd: please report it");
    }
    authorizers_.push_back(std::make_unique<MethodAuthorizer>(*permission, *host_, identities_));
    service->SetInterceptor(i, authorizers_.back().get());
  }
  return absl::OkStatus();
}

}  // namespace holdfast::server
