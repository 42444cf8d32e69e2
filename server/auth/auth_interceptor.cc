#include "server/auth/auth_interceptor.h"

#include "base/log.h"
#include "base/log_limit.h"
#include "server/auth/call_audit.h"
#include "server/auth/rpc_permissions.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

using google::protobuf::Message;

class MethodKeeper final : public Doorkeeper {
 public:
  MethodKeeper(const RpcRight& right, const AuthHost& host, Identities* identities)
      : right_(right), host_(host), identities_(identities) {}

  bool LetsInAtOnce(CallContext* context, const Message* request) const override {
    Caller caller;
    if (!CheckCallersStore(*context, host_.store).ok()) return false;
    if (NeedsNewest() || !Judge(*context, request, std::nullopt, &caller).ok()) return false;
    Conclude(context, request, caller, absl::OkStatus());
    return true;
  }

  void Consider(CallContext* context, const Message* request, Verdict done) const override {
    if (const absl::Status replaced = CheckCallersStore(*context, host_.store); !replaced.ok()) {
      Conclude(context, request, Caller(), replaced);
      return done(ToGrpc(replaced));
    }
    const bool needs_newest = NeedsNewest();
    auto decide = [=, this, done = std::move(done)](const absl::Status& caught_up) {
      const std::optional<absl::Duration> age = host_.admission->Age();
      Caller caller;
      absl::Status verdict = Judge(*context, request, caught_up, &caller);
      if (needs_newest) verdict.Update(caught_up);
      if (!verdict.ok()) host_.TellAge(context, age);
      if (Is(RpcRight::Manner::kMemberList) && verdict == ErrUserEmpty()) NameOpenMemberList();
      Conclude(context, request, caller, verdict);
      done(ToGrpc(verdict));
    };
    if (needs_newest) return host_.pipeline->LinearizableRead(std::move(decide));
    // Does not wait for the replay, because the client gets a response sooner from another member.
    if (host_.awaits_rights()) return decide(ErrNoLeader());
    host_.admission->CatchUp(std::move(decide));
  }

 private:
  bool Is(RpcRight::Manner manner) const { return right_.manner == manner; }
  bool NeedsNewest() const {
    return Is(RpcRight::Manner::kAfterReadIndex) && host_.machine->level() > 0;
  }

  void NameOpenMemberList() const {
    if (const auto left_out = hints_.Pass()) {
      LOG_WARN(
          "refused the member list to a client that has not logged in. Patroni and `etcdctl "
          "--cluster` ask for it first, and need --auth-open-member-list{}",
          base::LeftOut(*left_out));
    }
  }

  void Conclude(CallContext* context, const Message* request, const Caller& caller,
                const absl::Status& verdict) const {
    if (verdict.ok()) context->set_caller(caller);
    if (host_.audit == nullptr) return;
    std::shared_ptr<Witness> witness =
        AuditCall(host_, right_, *context, caller, request, verdict.ok());
    verdict.ok() ? context->set_witness(std::move(witness)) : witness->OnEnd(verdict);
  }

  // Identifies the caller, stores it in `found`, and checks its permissions. `caught_up` is the
  // result of catching up with the leader, or nullopt if that has not been tried yet.
  absl::Status Judge(const CallContext& context, const Message* request,
                     const std::optional<absl::Status>& caught_up, Caller* found) const {
    if (Is(RpcRight::Manner::kHealth)) return absl::OkStatus();
    if (host_.awaits_rights()) return ErrRightsTooOld("this member is still catching up");
    const std::shared_ptr<const AuthTables> tables = host_.machine->auth();
    if (absl::Status status = host_.CheckSetUp(*tables); !status.ok()) return status;
    if (right_.judge == nullptr) return absl::OkStatus();
    auto [caller, from_the_future] = identities_->Find(context, *tables);
    if (from_the_future && (!caught_up.has_value() || (tables->enabled() && !caught_up->ok()))) {
      return ErrLoginTooNew();
    }
    absl::Status verdict;
    if (tables->enabled()) {
      verdict = right_.judge(host_.admission->RightsOf(caller, *host_.machine), request);
    }
    if (!verdict.ok() && Is(RpcRight::Manner::kMemberList) && host_.opens_member_list &&
        caller.kind != Caller::Kind::kUser) {
      *found = {Caller::Kind::kStranger};
      return absl::OkStatus();
    }
    if (caught_up.has_value()) {
      verdict = Admission::Settled(std::move(verdict), *caught_up);
      if (Is(RpcRight::Manner::kRefusesInside) && !absl::IsUnavailable(verdict)) verdict = {};
      if (Is(RpcRight::Manner::kStampable) && absl::IsPermissionDenied(verdict) &&
          caller.kind == Caller::Kind::kUser && context.Metadata(kSessionKey).has_value()) {
        caller.kind = Caller::Kind::kDeniedUser;
        verdict = {};
      }
    }
    *found = caller;
    return verdict;
  }

  const RpcRight& right_;
  const AuthHost& host_;
  Identities* const identities_;
  mutable base::LogLimit hints_{1, std::chrono::minutes(10)};
};

}  // namespace

absl::Status Door::Guard(RpcService* service) {
  for (size_t i = 0; i < service->methods().size(); ++i) {
    const std::string& path = service->methods()[i].path;
    const RpcRight* const right = FindRpcRight(path);
    if (right == nullptr) {
      return absl::InternalError(
          path + " has no permission rule, which is a bug in holdfastd: please report it");
    }
    keepers_.push_back(std::make_unique<MethodKeeper>(*right, *host_, identities_));
    service->SetDoorkeeper(i, keepers_.back().get());
  }
  return absl::OkStatus();
}

}  // namespace holdfast::server
