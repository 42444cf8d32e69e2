#include "server/auth/logins.h"

#include <utility>

#include "base/endpoint.h"
#include "base/password.h"
#include "server/request/client_access.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

// etcd accepts a password that is too long for bcrypt and hashes its beginning, so the password is
// truncated for etcd's $2a$ hashes. Holdfast's own hashes begin with $2b$.
base::Secret TruncateForEtcdHash(const base::Secret& password, const UserRecord& user) {
  if (!user.password_hash().starts_with("$2a$")) return password;
  return base::Secret(password.Reveal().substr(0, base::kPasswordBytesMax));
}

// A name that no user has may be a password in the wrong field, so it is left out (Audit A2).
void RecordLogin(const AuthHost& host, const CallContext& context, const std::string& name,
                 std::string_view rejection) {
  if (host.access == nullptr) return;
  const bool exists = host.machine->auth()->FindUser(name) != nullptr;
  host.access->RecordCheck(exists ? "password" : "user", exists ? name : "", context.peer(),
                           exists ? rejection : "there is no such user");
}

}  // namespace

struct Logins::Login {
  CallContext* context;
  UnaryReactor* reactor;
  const std::string& name;
  base::Secret password;
  etcdserverpb::AuthenticateResponse* response;
  std::optional<absl::Status> caught_up = std::nullopt;
  // The user id and password id of the last check, with an id of 0 if there was no such user. The
  // next two fields hold the result of that check.
  std::optional<Caller> tried = std::nullopt;
  bool matched = false;
  bool proven_by_token = false;
};

UnaryReactor* Logins::Start(CallContext* context, const std::string& name, base::Secret password,
                            etcdserverpb::AuthenticateResponse* response) {
  const std::shared_ptr<AuditHook> audit_hook = context->audit_hook();
  // Logs only the name of an existing user. Any other name may be a password typed into the wrong
  // field (Audit A2).
  if (audit_hook != nullptr && host_.machine->auth()->FindUser(name) != nullptr)
    audit_hook->AddField("user", name);
  // Logins also work during an alarm and on a fenced member, because an operator has to log in to
  // investigate those.
  const absl::Status admitted = host_.admission->Admit(*context, Admission::Call::kLocal);
  if (!admitted.ok()) return FinishWith(context, ToGrpc(admitted));
  UnaryReactor* const reactor = context->DefaultReactor();
  Try(std::make_shared<Login>(Login{context, reactor, name, std::move(password), response}));
  return reactor;
}

const UserRecord* Logins::FindAllowedUser(const AuthTables& tables, const std::string& name) const {
  const UserRecord* const user = tables.FindUser(name);
  if (user == nullptr) return nullptr;
  const CallerPermissions permissions =
      host_.admission->RightsOf({Caller::Kind::kUser, user->id()}, *host_.machine);
  return absl::IsPermissionDenied(permissions.CheckUser()) ? nullptr : user;
}

// Runs again after each wait. It repeats the password check only if the user or its password has
// changed in the meantime.
void Logins::Try(const LoginPtr& login) {
  const std::shared_ptr<const AuthTables> tables = host_.machine->auth();
  if (!tables->enabled()) return Fail(login, ErrAuthNotEnabled());
  const UserRecord* const found = FindAllowedUser(*tables, login->name);
  const UserRecord& user = found != nullptr ? *found : UserRecord::default_instance();
  const Caller account = {Caller::Kind::kUser, user.id(), tables->PasswordId(user)};
  if (login->tried == account) {
    if (!login->matched) return Fail(login, ErrAuthFailed());
    if (!identities_->IssuesSlowly()) return Succeed(login);
    const absl::Status posted = signer_.Post([this, login] { Succeed(login); });
    if (!posted.ok()) login->reactor->Finish(ToGrpc(posted));
    return;
  }
  login->tried = account;
  login->proven_by_token = identities_->tokens().ProvesPassword(TokenOf(*login->context), *tables,
                                                                user, login->password);
  const std::string peer = login->context->peer();
  pool_->Check({.address = std::string(base::WithoutPort(peer)),
                .user = login->name,
                .password_id = user.password_id(),
                .hash = user.password_hash(),
                .password = TruncateForEtcdHash(login->password, user),
                .abandoned = [context = login->context] { return context->IsCancelled(); },
                .proven_by_token = login->proven_by_token},
               [this, login](const absl::StatusOr<bool>& matched) {
                 if (!matched.ok()) return login->reactor->Finish(ToGrpc(matched.status()));
                 login->matched = *matched;
                 Try(login);
               });
}

void Logins::Succeed(const LoginPtr& login) {
  if (login->context->IsCancelled()) return login->reactor->Finish(grpc::Status::CANCELLED);
  const CallerPermissions permissions =
      host_.admission->RightsOf(login->tried.value_or(Caller()), *host_.machine);
  // Checks the user's age limit (Auth O2) only after the password, because the error reveals that
  // the user exists.
  if (absl::IsUnavailable(permissions.CheckUser())) return Fail(login, permissions.CheckUser());
  if (permissions.user() == nullptr || !permissions.CheckUser().ok())
    return Fail(login, ErrAuthFailed());
  absl::StatusOr<std::string> token =
      identities_->Issue(permissions.tables(), *permissions.user(), login->password);
  if (!token.ok()) return login->reactor->Finish(ToGrpc(token.status()));
  (login->proven_by_token ? counts_.reauthenticated : counts_.hashed).Add();
  RecordLogin(host_, *login->context, login->name, "");
  if (const std::shared_ptr<AuditHook> audit_hook = login->context->audit_hook()) {
    audit_hook->AddField("user", login->name);
    audit_hook->AddField("by", login->proven_by_token ? "proof" : "hash");
    audit_hook->AddField("token", Tokens::SerialOf(*token));
  }
  login->response->set_token(*std::move(token));
  host_.FillHeader(host_.machine->applied_state().revision, login->response->mutable_header());
  login->reactor->Finish(grpc::Status::OK);
}

// Catches up with the leader and tries once more before it reports a failure (Auth L2).
void Logins::Fail(const LoginPtr& login, const absl::Status& why) {
  if (!login->caught_up.has_value()) {
    return host_.admission->CatchUp([this, login](absl::Status caught_up) {
      login->caught_up = std::move(caught_up);
      Try(login);
    });
  }
  if (why == ErrAuthFailed()) {
    counts_.failed.Add();
    RecordLogin(host_, *login->context, login->name,
                "its password is wrong, or the user is denied");
  }
  host_.AddAgeTrailers(login->context, host_.admission->Age());
  login->reactor->Finish(ToGrpc(Admission::Settled(why, *login->caught_up)));
}

}  // namespace holdfast::server
