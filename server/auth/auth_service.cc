#include "server/auth/auth_service.h"

#include <string>
#include <utility>
#include <vector>

#include "etcd/auth.pb.h"
#include "holdfast/access.pb.h"
#include "server/auth/identities.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

namespace pb = etcdserverpb;
using auth::v1::Change;
using QueryKind = AuthHandler::QueryKind;
using Reactor = AuthHandler::Reactor;

// Limits the size of a login request. Any client can make a login wait for its password hash, and
// the request stays in memory during that time.
constexpr size_t kLoginBytesMax = 4096;

Change ChangeOf(Change::Kind kind, const std::string& user = "", const std::string& role = "") {
  Change change;
  change.set_kind(kind);
  change.set_user(user);
  change.set_role(role);
  return change;
}

Change WithNewKey(Change::Kind kind) {
  Change change = ChangeOf(kind);
  change.set_token_key(Tokens::NewKey());
  return change;
}

// Moves the password out of the request and wipes it there, because the request is freed without
// being wiped. The const_cast is safe because only this call uses the request.
template <class Request>
base::Secret TakePassword(const Request* request) {
  base::Secret password(request->password());
  base::Wipe(const_cast<Request*>(request)->mutable_password());
  return password;
}

void FillPermissions(const AuthRole& role, pb::AuthRoleGetResponse* response) {
  if (role.record.name() == kRoot) {
    pb::Permission* const all = response->add_perm();
    all->set_permtype(pb::Permission::READWRITE);
    return all->set_range_end(std::string(storage::KeySpan::kZero));
  }
  for (const auto& permission : role.permissions) {
    const auth::v1::Permission& stored = permission->record;
    pb::Permission* const entry = response->add_perm();
    if (stored.write())
      entry->set_permtype(stored.read() ? pb::Permission::READWRITE : pb::Permission::WRITE);
    entry->set_key(stored.key());
    entry->set_range_end(stored.range_end());
  }
}

void FillPermitted(const CallerPermissions& permissions, AccessMode mode, v1::Readable* out) {
  permissions.ForEachPermitted(
      mode, [out](std::string_view begin, std::string_view end, uint64_t max_age_ms) {
        v1::Readable::Interval* const interval = out->add_intervals();
        interval->set_begin(std::string(begin));
        interval->set_end(std::string(end));
        interval->set_max_age_ms(max_age_ms);
      });
}

class AuthService final : public RpcService {
 public:
  AuthService(AuthHandler* handler, Logins* logins)
      : RpcService("etcdserverpb.Auth"), handler_(handler), logins_(logins) {
    Serve("AuthEnable", &AuthService::AuthEnable);
    Serve("AuthDisable", &AuthService::AuthDisable);
    Serve("AuthStatus", &AuthService::AuthStatus);
    Serve("Authenticate", &AuthService::Authenticate);
    Serve("UserAdd", &AuthService::UserAdd);
    Serve("UserGet", &AuthService::UserGet);
    Serve("UserList", &AuthService::UserList);
    Serve("UserDelete", &AuthService::UserDelete);
    Serve("UserChangePassword", &AuthService::UserChangePassword);
    Serve("UserGrantRole", &AuthService::UserGrantRole);
    Serve("UserRevokeRole", &AuthService::UserRevokeRole);
    Serve("RoleAdd", &AuthService::RoleAdd);
    Serve("RoleGet", &AuthService::RoleGet);
    Serve("RoleList", &AuthService::RoleList);
    Serve("RoleDelete", &AuthService::RoleDelete);
    Serve("RoleGrantPermission", &AuthService::RoleGrantPermission);
    Serve("RoleRevokePermission", &AuthService::RoleRevokePermission);
  }

 private:
  Reactor* AuthEnable(CallContext* context, const pb::AuthEnableRequest*,
                      pb::AuthEnableResponse* out) {
    return handler_->Change(context, WithNewKey(Change::ENABLE), out->mutable_header());
  }

  Reactor* AuthDisable(CallContext* context, const pb::AuthDisableRequest*,
                       pb::AuthDisableResponse* out) {
    return handler_->Change(context, ChangeOf(Change::DISABLE), out->mutable_header());
  }

  Reactor* AuthStatus(CallContext* context, const pb::AuthStatusRequest*,
                      pb::AuthStatusResponse* out) {
    return handler_->Query(context, QueryKind::kShort, out->mutable_header(),
                           [=](const CallerPermissions& permissions) {
                             out->set_enabled(permissions.tables().enabled());
                             out->set_authrevision(permissions.tables().state.revision());
                             return absl::OkStatus();
                           });
  }

  Reactor* Authenticate(CallContext* context, const pb::AuthenticateRequest* in,
                        pb::AuthenticateResponse* out) {
    if (in->SpaceUsedLong() > kLoginBytesMax) return FinishWith(context, ToGrpc(ErrAuthFailed()));
    return logins_->Start(context, in->name(), TakePassword(in), out);
  }

  Reactor* UserAdd(CallContext* context, const pb::AuthUserAddRequest* in,
                   pb::AuthUserAddResponse* out) {
    Change change = ChangeOf(Change::ADD_USER, in->name());
    change.set_no_password(in->options().no_password());
    return handler_->ChangeWithPassword(context, std::move(change), TakePassword(in),
                                        in->hashedpassword(), out->mutable_header());
  }

  Reactor* UserGet(CallContext* context, const pb::AuthUserGetRequest* in,
                   pb::AuthUserGetResponse* out) {
    return handler_->Query(
        context, QueryKind::kShort, out->mutable_header(),
        [=](const CallerPermissions& permissions) {
          if (absl::Status status = permissions.CheckRootOrUser(in->name()); !status.ok())
            return status;
          const UserRecord* const user = permissions.tables().FindUser(in->name());
          if (user == nullptr) return ErrUserNotFound();
          for (const std::string& role : permissions.tables().RolesOf(*user)) out->add_roles(role);
          return absl::OkStatus();
        });
  }

  Reactor* UserList(CallContext* context, const pb::AuthUserListRequest*,
                    pb::AuthUserListResponse* out) {
    const auto fill = [out](const CallerPermissions& permissions) {
      if (absl::Status status = permissions.CheckRoot(); !status.ok()) return status;
      for (const auto* user : permissions.tables().SortedUsers()) out->add_users(user->name());
      return absl::OkStatus();
    };
    return handler_->Query(context, QueryKind::kListing, out->mutable_header(), fill);
  }

  Reactor* UserDelete(CallContext* context, const pb::AuthUserDeleteRequest* in,
                      pb::AuthUserDeleteResponse* out) {
    return handler_->Change(context, ChangeOf(Change::DELETE_USER, in->name()),
                            out->mutable_header());
  }

  Reactor* UserChangePassword(CallContext* context, const pb::AuthUserChangePasswordRequest* in,
                              pb::AuthUserChangePasswordResponse* out) {
    return handler_->ChangeWithPassword(context, ChangeOf(Change::CHANGE_PASSWORD, in->name()),
                                        TakePassword(in), in->hashedpassword(),
                                        out->mutable_header());
  }

  Reactor* UserGrantRole(CallContext* context, const pb::AuthUserGrantRoleRequest* in,
                         pb::AuthUserGrantRoleResponse* out) {
    return handler_->Change(context, ChangeOf(Change::GRANT_ROLE, in->user(), in->role()),
                            out->mutable_header());
  }

  Reactor* UserRevokeRole(CallContext* context, const pb::AuthUserRevokeRoleRequest* in,
                          pb::AuthUserRevokeRoleResponse* out) {
    return handler_->Change(context, ChangeOf(Change::REVOKE_ROLE, in->name(), in->role()),
                            out->mutable_header());
  }

  Reactor* RoleAdd(CallContext* context, const pb::AuthRoleAddRequest* in,
                   pb::AuthRoleAddResponse* out) {
    return handler_->Change(context, ChangeOf(Change::ADD_ROLE, "", in->name()),
                            out->mutable_header());
  }

  Reactor* RoleGet(CallContext* context, const pb::AuthRoleGetRequest* in,
                   pb::AuthRoleGetResponse* out) {
    const auto fill = [in, out](const CallerPermissions& permissions) {
      if (absl::Status status = permissions.CheckRootOrRole(in->role()); !status.ok())
        return status;
      const AuthRole* const role = permissions.tables().FindRole(in->role());
      if (role == nullptr) return ErrRoleNotFound();
      FillPermissions(*role, out);
      return absl::OkStatus();
    };
    return handler_->Query(context, QueryKind::kListing, out->mutable_header(), fill);
  }

  Reactor* RoleList(CallContext* context, const pb::AuthRoleListRequest*,
                    pb::AuthRoleListResponse* out) {
    const auto fill = [out](const CallerPermissions& permissions) {
      if (absl::Status status = permissions.CheckRoot(); !status.ok()) return status;
      for (const auto* role : permissions.tables().SortedRoles())
        out->add_roles(role->record.name());
      return absl::OkStatus();
    };
    return handler_->Query(context, QueryKind::kListing, out->mutable_header(), fill);
  }

  Reactor* RoleDelete(CallContext* context, const pb::AuthRoleDeleteRequest* in,
                      pb::AuthRoleDeleteResponse* out) {
    return handler_->Change(context, ChangeOf(Change::DELETE_ROLE, "", in->role()),
                            out->mutable_header());
  }

  Reactor* RoleGrantPermission(CallContext* context, const pb::AuthRoleGrantPermissionRequest* in,
                               pb::AuthRoleGrantPermissionResponse* out) {
    Change change = ChangeOf(Change::GRANT_PERMISSION, "", in->name());
    if (in->has_perm()) {
      const pb::Permission::Type type = in->perm().permtype();
      auth::v1::Permission* const given = change.mutable_permission();
      given->set_key(in->perm().key());
      given->set_range_end(in->perm().range_end());
      given->set_read(type == pb::Permission::READ || type == pb::Permission::READWRITE);
      given->set_write(type == pb::Permission::WRITE || type == pb::Permission::READWRITE);
    }
    return handler_->Change(context, std::move(change), out->mutable_header());
  }

  Reactor* RoleRevokePermission(CallContext* context, const pb::AuthRoleRevokePermissionRequest* in,
                                pb::AuthRoleRevokePermissionResponse* out) {
    Change change = ChangeOf(Change::REVOKE_PERMISSION, "", in->role());
    change.mutable_permission()->set_key(in->key());
    change.mutable_permission()->set_range_end(in->range_end());
    return handler_->Change(context, std::move(change), out->mutable_header());
  }

  AuthHandler* const handler_;
  Logins* const logins_;
};

class AccessService final : public RpcService {
 public:
  AccessService(AuthHandler* handler, EndedTokens* ended_tokens,
                CertificateRevocations* revocations, ReaderListing* readers)
      : RpcService("holdfast.v1.Access"),
        handler_(handler),
        ended_tokens_(ended_tokens),
        revocations_(revocations),
        readers_(readers) {
    Serve("WhoAmI", &AccessService::WhoAmI);
    Serve("Readers", &AccessService::Readers);
    Serve("SetLimit", &AccessService::SetLimit);
    Serve("Limits", &AccessService::Limits);
    Serve("EndTokens", &AccessService::EndTokens);
    Serve("LogOut", &AccessService::LogOut);
    Serve("RotateKey", &AccessService::RotateKey);
    Serve("RevokeCertificates", &AccessService::RevokeCertificates);
    Serve("CountRevokedCertificates", &AccessService::CountRevokedCertificates);
  }

 private:
  Reactor* WhoAmI(CallContext* context, const v1::WhoAmIRequest* in, v1::WhoAmIResponse* out) {
    const auto fill = [context, in, out](const CallerPermissions& permissions) {
      // As in etcd, turning auth on does not raise the auth revision, but turning it off does.
      out->set_auth_version(2 * permissions.tables().state.revision() +
                            (permissions.tables().enabled() ? 1 : 0));
      if (const UserRecord* const user = permissions.user()) {
        out->set_auth_enabled(true);
        out->set_user(user->name());
        for (const std::string& role : permissions.tables().RolesOf(*user)) out->add_roles(role);
        out->set_by_certificate(context->caller().password_id == 0);
        out->set_max_age_ms(user->max_age_ms());
        if (in->with_readable()) {
          FillPermitted(permissions, AccessMode::kRead, out->mutable_readable());
          FillPermitted(permissions, AccessMode::kWrite, out->mutable_writable());
        }
      }
      return permissions.CheckUser();
    };
    return handler_->Query(context, QueryKind::kLocal, out->mutable_header(), fill);
  }

  // All listings run on one thread, as ReaderListing requires.
  Reactor* Readers(CallContext* context, const v1::ReadersRequest* in, v1::ReadersResponse* out) {
    const auto fill = [this, in, out](const CallerPermissions& permissions) {
      return readers_->Fill(permissions, *in, out);
    };
    return handler_->Query(context, QueryKind::kLocalListing, out->mutable_header(), fill);
  }

  Reactor* SetLimit(CallContext* context, const v1::SetLimitRequest* in,
                    v1::SetLimitResponse* out) {
    const v1::AgeLimit& limit = in->limit();
    Change change = ChangeOf(limit.has_role() ? Change::LIMIT_ROLE : Change::LIMIT_USER,
                             limit.user(), limit.role());
    change.set_max_age_ms(limit.max_age_ms());
    return handler_->Change(context, std::move(change), out->mutable_header());
  }

  Reactor* Limits(CallContext* context, const v1::LimitsRequest*, v1::LimitsResponse* out) {
    const auto add = [out](uint64_t max_age_ms) {
      v1::AgeLimit* const limit = out->add_limits();
      limit->set_max_age_ms(max_age_ms);
      return limit;
    };
    const auto fill = [add](const CallerPermissions& permissions) {
      if (absl::Status status = permissions.CheckRoot(); !status.ok()) return status;
      for (const auto* user : permissions.tables().SortedUsers()) {
        if (user->max_age_ms() != 0) add(user->max_age_ms())->set_user(user->name());
      }
      for (const auto* role : permissions.tables().SortedRoles()) {
        if (role->record.max_age_ms() != 0)
          add(role->record.max_age_ms())->set_role(role->record.name());
      }
      return absl::OkStatus();
    };
    return handler_->Query(context, QueryKind::kListing, out->mutable_header(), fill);
  }

  Reactor* EndTokens(CallContext* context, const v1::EndTokensRequest* in,
                     v1::EndTokensResponse* out) {
    if (in->all() != in->user().empty()) {
      return FinishWith(context, {grpc::StatusCode::INVALID_ARGUMENT,
                                  "holdfast: specify either one user or all users"});
    }
    return handler_->Change(
        context,
        in->all() ? WithNewKey(Change::END_ALL_TOKENS) : ChangeOf(Change::END_TOKENS, in->user()),
        out->mutable_header());
  }

  Reactor* LogOut(CallContext* context, const v1::LogOutRequest*, v1::LogOutResponse* out) {
    const std::string_view token = TokenOf(*context);
    if (token.empty()) return FinishWith(context, grpc::Status());
    Reactor* const reactor = context->DefaultReactor();
    ended_tokens_->End(token, [reactor, out](uint32_t members_missed) {
      out->set_members_missed(members_missed);
      reactor->Finish(grpc::Status());
    });
    return reactor;
  }

  Reactor* RotateKey(CallContext* context, const v1::RotateKeyRequest*,
                     v1::RotateKeyResponse* out) {
    return handler_->Change(context, WithNewKey(Change::ROTATE_KEY), out->mutable_header());
  }

  Reactor* RevokeCertificates(CallContext* context, const v1::RevokeCertificatesRequest* in,
                              v1::RevokeCertificatesResponse* out) {
    return revocations_->Change(context, *in, out->mutable_header());
  }

  Reactor* CountRevokedCertificates(CallContext* context,
                                    const v1::CountRevokedCertificatesRequest*,
                                    v1::CountRevokedCertificatesResponse* out) {
    const auto fill = [out](const CallerPermissions& permissions) {
      out->set_count(permissions.tables().revoked->size());
      return permissions.CheckRoot();
    };
    return handler_->Query(context, QueryKind::kShort, out->mutable_header(), fill);
  }

  AuthHandler* const handler_;
  EndedTokens* const ended_tokens_;
  CertificateRevocations* const revocations_;
  ReaderListing* const readers_;
};

}  // namespace

std::unique_ptr<RpcService> NewAuthService(AuthHandler* handler, Logins* logins) {
  return std::make_unique<AuthService>(handler, logins);
}

std::unique_ptr<RpcService> NewAccessService(AuthHandler* handler, EndedTokens* ended_tokens,
                                             CertificateRevocations* revocations,
                                             ReaderListing* readers) {
  return std::make_unique<AccessService>(handler, ended_tokens, revocations, readers);
}

}  // namespace holdfast::server
