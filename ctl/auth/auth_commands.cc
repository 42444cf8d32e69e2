#include "ctl/auth/auth_commands.h"

#include <map>
#include <optional>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "base/check.h"
#include "base/prefix_end.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "ctl/common/json_fields.h"
#include "ctl/common/passwords.h"
#include "ctl/common/revoking_commands.h"
#include "ctl/output/output.h"
#include "ctl/remote/admin.h"
#include "ctl/remote/remote.h"
#include "ctl/writes/served.h"
#include "etcd/auth.grpc.pb.h"
#include "holdfast/access.grpc.pb.h"
#include "protocol/etcd_texts.h"
#include "protocol/reasons.h"

namespace holdfast::ctl {
namespace {

namespace pb = etcdserverpb;
using nlohmann::json;
using AuthStub = pb::Auth::Stub;
using AccessStub = v1::Access::Stub;
template <class Stub, class Request, class Response>
using StubMethod = grpc::Status (Stub::*)(grpc::ClientContext*, const Request&, Response*);
using Texts = google::protobuf::RepeatedPtrField<std::string>;

constexpr char kRoot[] = "root";

std::string KeyRangeText(const std::string& key, const std::string& end) {
  return end == AllKeys() ? fmt::format("[{}, <open ended>", key)
                          : fmt::format("[{}, {})", key, end);
}

std::string RoleText(const std::string& name, const pb::AuthRoleGetResponse& role) {
  std::string read, write;
  for (const pb::Permission& one : role.perm()) {
    std::string line =
        one.range_end().empty() ? one.key() : KeyRangeText(one.key(), one.range_end());
    if (!one.key().empty() && one.range_end() == base::PrefixEnd(one.key())) {
      line += fmt::format(" (prefix {})", one.key());
    }
    if (one.permtype() != pb::Permission::WRITE) read += fmt::format("\t{}\n", line);
    if (one.permtype() != pb::Permission::READ) write += fmt::format("\t{}\n", line);
  }
  return fmt::format("Role {}\nKV Read:\n{}KV Write:\n{}", name, read, write);
}

json PermissionsJson(const pb::AuthRoleGetResponse& role) {
  json all = json::array();
  for (const pb::Permission& one : role.perm()) {
    all.push_back({{"type", absl::AsciiStrToLower(pb::Permission::Type_Name(one.permtype()))},
                   {"permType", one.permtype()},
                   {"key", absl::Base64Escape(one.key())},
                   {"range_end", absl::Base64Escape(one.range_end())}});
    AddSnakeCase(all.back());
  }
  return all;
}

std::string UserText(const std::string& name, const Texts& roles) {
  std::string text = fmt::format("User: {}\nRoles:", name);
  for (const std::string& role : roles) text += " " + role;
  return text + "\n";
}

std::string LimitText(uint64_t ms) {
  return ms == 0 ? "none" : absl::FormatDuration(absl::Milliseconds(ms));
}

// Runs one command. Each method stores its output in `text_` and `json_`, which Run prints if the
// method succeeds.
class AuthCommand {
 public:
  AuthCommand(Common common, const AuthArgs& args, Remote* remote, Io io)
      : common_(std::move(common)),
        args_(args),
        remote_(*remote),
        io_(io),
        consistency_(args.consistency) {}

  ExitCode Run(const std::string& command);

 private:
  absl::Status UserAdd();
  absl::Status UserPasswd();
  absl::Status UserDelete();
  absl::Status UserGet();
  absl::Status UserList();
  absl::Status UserGrantRole() { return Grant(args_.user, args_.role); }
  absl::Status UserRevokeRole();
  absl::Status RoleAdd() { return AddRole(args_.role); }
  absl::Status RoleDelete();
  absl::Status RoleGet();
  absl::Status RoleList();
  absl::Status RoleGrantPermission();
  absl::Status RoleRevokePermission();
  absl::Status Enable();
  absl::Status Disable();
  absl::Status ShowStatus();
  absl::Status SetLimit();
  absl::Status Limits();
  absl::Status WhoAmI();
  absl::Status ShowToken();
  absl::Status EndTokens();
  absl::Status RotateKey();

  absl::Status AddRole(const std::string& role);
  absl::Status Grant(const std::string& user, const std::string& role);
  absl::StatusOr<pb::AuthRoleGetResponse> ReadRole(const std::string& role);
  template <class Request>
  absl::Status SetPassword(Request* request, const std::string& given);
  template <class Range>
  absl::Status SetRange(Range* range);
  void ShowNames(const char* field, const Texts& names);

  template <class Stub, class Request, class Response>
  absl::Status CallWrite(StubMethod<Stub, Request, Response> method, const Request& request,
                         const std::string& done) {
    Response response;
    sent_ = true;
    absl::Status status =
        SendOnce(common_, common_.endpoints, [&](const auto& channel, auto* context) {
          return (Stub(channel).*method)(context, request, &response);
        });
    text_ = done + "\n";
    header_ = response.header();
    return status;
  }

  template <class Stub, class Request, class Response>
  absl::StatusOr<Response> CallRead(StubMethod<Stub, Request, Response> method,
                                    const Request& request = {}) {
    Response response;
    const absl::Status status = ReadWithConsistency([&](const auto& channel, auto* context) {
      grpc::Status rpc_status = (Stub(channel).*method)(context, request, &response);
      if (rpc_status.ok()) header_ = response.header();
      return rpc_status;
    });
    if (!status.ok()) return status;
    return response;
  }
  absl::Status ReadWithConsistency(const ChannelCall& call);
  ExitCode ReportFailure(const absl::Status& status);

  Common common_;
  const AuthArgs& args_;
  Remote& remote_;
  const Io io_;
  ReadOptions consistency_;
  bool sent_ = false;  // Until a request is sent, any error is a usage error.
  bool fell_back_ = false;
  std::optional<Freshness> fresh_;  // The freshness of the stalest response.
  pb::ResponseHeader header_;
  std::string text_;
  json json_ = json::object();
};

absl::Status AuthCommand::ReadWithConsistency(const ChannelCall& call) {
  sent_ = true;
  const ChannelCall with_read_options = [&](const auto& channel, grpc::ClientContext* context) {
    if (consistency_.level() == ReadOptions::Level::kLinearizable) {
      context->AddMetadata("hasleader", "true");
    } else {
      context->AddMetadata("holdfast-max-age-ms",
                           fmt::to_string(absl::ToInt64Milliseconds(consistency_.max_age())));
    }
    const base::ClockSample before = base::RealClock::Get()->Sample();
    grpc::Status status = call(channel, context);
    if (protocol::HasReason(status.error_message(), protocol::Reason::kResponseTooOld)) {
      return grpc::Status(grpc::StatusCode::UNAVAILABLE, status.error_message());
    }
    // "No such user" is also the result of a read, so it has an age too.
    if (status.ok() || status.error_message().ends_with(protocol::etcd::kUserNotFound) ||
        status.error_message().ends_with(protocol::etcd::kRoleNotFound)) {
      const Freshness fresh = FreshnessTold(*context, before, header_.revision());
      if (!fresh_.has_value() || fresh.MaxAge() > fresh_->MaxAge()) fresh_ = fresh;
    }
    return status;
  };
  absl::Status status = remote_.Try(with_read_options);
  const std::optional<absl::Duration> stale = consistency_.or_stale();
  if (!absl::IsUnavailable(status) || !stale.has_value()) return status;
  consistency_ = ReadOptions::Bounded(*stale);
  fell_back_ = true;
  return remote_.Try(with_read_options);
}

template <class Request>
absl::Status AuthCommand::SetPassword(Request* request, const std::string& given) {
  if (!args_.password_hash.empty()) {
    request->set_hashedpassword(args_.password_hash);
    // Checks that the server is Holdfast. etcd would ignore the hash, and let the user log in with
    // an empty password.
    sent_ = true;
    return remote_.AuthIsOn().status();
  }
  const auto read =
      ReadNewPassword(request->name(), {args_.password_file, given, args_.interactive}, io_);
  if (read.ok()) request->mutable_password()->assign(read->Reveal());
  return read.status();
}

absl::Status AuthCommand::UserAdd() {
  pb::AuthUserAddRequest request;
  request.set_name(args_.user);
  request.mutable_options()->set_no_password(args_.no_password);
  if (!args_.no_password) {
    std::string password = args_.password;
    if (password.empty() && args_.password_file.empty() && args_.password_hash.empty() &&
        SplitPassword(request.mutable_name(), &password) && password.empty()) {
      return absl::InvalidArgumentError(
          "no password follows the colon; use --no-password to create a user without one");
    }
    if (absl::Status status = SetPassword(&request, password); !status.ok()) return status;
  }
  return CallWrite(&AuthStub::UserAdd, request, fmt::format("User {} created", request.name()));
}

absl::Status AuthCommand::UserPasswd() {
  pb::AuthUserChangePasswordRequest request;
  request.set_name(args_.user);
  if (absl::Status status = SetPassword(&request, args_.password); !status.ok()) return status;
  absl::Status status = CallWrite(&AuthStub::UserChangePassword, request, "Password updated");
  // The caller's old password cannot ask which members have the new one.
  if (common_.credentials.user() == args_.user && !request.password().empty())
    common_.credentials = Credentials::Password(args_.user, request.password());
  return status;
}

absl::Status AuthCommand::UserDelete() {
  pb::AuthUserDeleteRequest request;
  request.set_name(args_.user);
  return CallWrite(&AuthStub::UserDelete, request, fmt::format("User {} deleted", args_.user));
}

absl::Status AuthCommand::UserGet() {
  pb::AuthUserGetRequest request;
  request.set_name(args_.user);
  const auto user = CallRead(&AuthStub::UserGet, request);
  if (!user.ok()) return user.status();
  json_["roles"] = user->roles();
  if (!args_.detail) {
    text_ = UserText(args_.user, user->roles());
    return absl::OkStatus();
  }
  text_ = fmt::format("User: {}\n", args_.user);
  json_["permissions"] = json::object();
  for (const std::string& name : user->roles()) {
    auto role = ReadRole(name);
    // A user can hold the role root even if that role was never created.
    if (name == kRoot && base::Message(role.status()).ends_with(protocol::etcd::kRoleNotFound)) {
      pb::Permission& everything = *role.emplace().add_perm();
      everything.set_permtype(pb::Permission::READWRITE);
      everything.set_range_end(AllKeys());
    }
    if (!role.ok()) return role.status();
    text_ += "\n" + RoleText(name, *role);
    json_["permissions"][name] = PermissionsJson(*role);
  }
  return absl::OkStatus();
}

void AuthCommand::ShowNames(const char* field, const Texts& names) {
  json_[field] = names;
  for (const std::string& name : names) text_ += name + "\n";
}

absl::Status AuthCommand::UserList() {
  const auto list = CallRead(&AuthStub::UserList);
  if (list.ok()) ShowNames("users", list->users());
  return list.status();
}

absl::Status AuthCommand::Grant(const std::string& user, const std::string& role) {
  pb::AuthUserGrantRoleRequest request;
  request.set_user(user);
  request.set_role(role);
  return CallWrite(&AuthStub::UserGrantRole, request,
                   fmt::format("Role {} is granted to user {}", role, user));
}

absl::Status AuthCommand::UserRevokeRole() {
  pb::AuthUserRevokeRoleRequest request;
  request.set_name(args_.user);
  request.set_role(args_.role);
  return CallWrite(&AuthStub::UserRevokeRole, request,
                   fmt::format("Role {} is revoked from user {}", args_.role, args_.user));
}

absl::Status AuthCommand::AddRole(const std::string& role) {
  pb::AuthRoleAddRequest request;
  request.set_name(role);
  return CallWrite(&AuthStub::RoleAdd, request, fmt::format("Role {} created", role));
}

absl::Status AuthCommand::RoleDelete() {
  pb::AuthRoleDeleteRequest request;
  request.set_role(args_.role);
  return CallWrite(&AuthStub::RoleDelete, request, fmt::format("Role {} deleted", args_.role));
}

absl::StatusOr<pb::AuthRoleGetResponse> AuthCommand::ReadRole(const std::string& role) {
  pb::AuthRoleGetRequest request;
  request.set_role(role);
  return CallRead(&AuthStub::RoleGet, request);
}

absl::Status AuthCommand::RoleGet() {
  const auto role = ReadRole(args_.role);
  if (!role.ok()) return role.status();
  text_ = RoleText(args_.role, *role);
  json_["perm"] = PermissionsJson(*role);
  return absl::OkStatus();
}

absl::Status AuthCommand::RoleList() {
  const auto list = CallRead(&AuthStub::RoleList);
  if (list.ok()) ShowNames("roles", list->roles());
  return list.status();
}

template <class Range>
absl::Status AuthCommand::SetRange(Range* range) {
  range->set_key(args_.key.empty() ? AllKeys() : args_.key);
  range->set_range_end(args_.prefix     ? base::PrefixEnd(args_.key)
                       : args_.from_key ? AllKeys()
                                        : args_.range_end);
  if (!args_.key.empty() || !range->range_end().empty()) return absl::OkStatus();
  return absl::InvalidArgumentError("the key is empty; add --prefix to select all keys");
}

absl::Status AuthCommand::RoleGrantPermission() {
  pb::AuthRoleGrantPermissionRequest request;
  request.set_name(args_.role);
  pb::Permission::Type type = pb::Permission::READ;
  CHECK(pb::Permission::Type_Parse(absl::AsciiStrToUpper(args_.permission), &type));
  request.mutable_perm()->set_permtype(type);
  if (absl::Status status = SetRange(request.mutable_perm()); !status.ok()) return status;
  if (!args_.range_end.empty() && args_.range_end <= args_.key) {
    return absl::InvalidArgumentError(
        "ENDKEY must sort after KEY: it is the exclusive end of the range");
  }
  if (args_.key.find('*') != std::string::npos) {
    io_.err << fmt::format(
        "holdfastctl: warning: the * in '{}' is an ordinary character, not a wildcard. For all "
        "keys that begin with some text, give that text and --prefix\n",
        base::EscapeForMessage(args_.key));
  }
  return CallWrite(&AuthStub::RoleGrantPermission, request,
                   fmt::format("Role {} updated", args_.role));
}

absl::Status AuthCommand::RoleRevokePermission() {
  pb::AuthRoleRevokePermissionRequest request;
  request.set_role(args_.role);
  if (absl::Status status = SetRange(&request); !status.ok()) return status;
  const std::string what = request.range_end().empty()
                               ? "key " + args_.key
                               : "range " + KeyRangeText(args_.key, request.range_end());
  return CallWrite(&AuthStub::RoleRevokePermission, request,
                   fmt::format("Permission of {} is revoked from role {}", what, args_.role));
}

absl::Status AuthCommand::Enable() {
  const auto enable = [this] {
    return CallWrite(&AuthStub::AuthEnable, {}, "Authentication Enabled");
  };
  absl::Status status = enable();
  if (base::Message(status).ends_with(protocol::etcd::kRootUserMissing)) {
    return absl::FailedPreconditionError(
        fmt::format("{} (run `holdfastctl user add root` first)", base::Message(status)));
  }
  // Like etcdctl, this grants the role root to the user root if necessary.
  if (!base::Message(status).ends_with(protocol::etcd::kRootRoleMissing)) return status;
  status = AddRole(kRoot);
  if (status.ok() || base::Message(status).ends_with(protocol::etcd::kRoleExists))
    status = Grant(kRoot, kRoot);
  return status.ok() ? enable() : status;
}

absl::Status AuthCommand::Disable() {
  return CallWrite(&AuthStub::AuthDisable, {}, "Authentication Disabled");
}

absl::Status AuthCommand::ShowStatus() {
  const auto auth = CallRead(&AuthStub::AuthStatus);
  if (!auth.ok()) return auth.status();
  text_ = fmt::format("Authentication Status: {}\nAuthRevision: {}\n", auth->enabled(),
                      auth->authrevision());
  json_ = {{"enabled", auth->enabled()}, {"authRevision", auth->authrevision()}};
  AddSnakeCase(json_);
  return absl::OkStatus();
}

absl::Status AuthCommand::SetLimit() {
  v1::SetLimitRequest request;
  v1::AgeLimit& limit = *request.mutable_limit();
  if (args_.user.empty()) {
    limit.set_role(args_.role);
  } else {
    limit.set_user(args_.user);
  }
  limit.set_max_age_ms(static_cast<uint64_t>(absl::ToInt64Milliseconds(args_.max_age)));
  return CallWrite(
      &AccessStub::SetLimit, request,
      fmt::format("Limit of {}: {}", limit.has_user() ? "user " + args_.user : "role " + args_.role,
                  LimitText(limit.max_age_ms())));
}

absl::Status AuthCommand::Limits() {
  const auto all = CallRead(&AccessStub::Limits);
  if (!all.ok()) return all.status();
  json_["limits"] = json::array();
  for (const v1::AgeLimit& limit : all->limits()) {
    const char* const kind = limit.has_user() ? "user" : "role";
    const std::string& name = limit.has_user() ? limit.user() : limit.role();
    text_ += fmt::format("{}, {}, {}\n", kind, name, LimitText(limit.max_age_ms()));
    json_["limits"].push_back({{kind, name}, {"max_age_ms", limit.max_age_ms()}});
  }
  return absl::OkStatus();
}

absl::Status AuthCommand::WhoAmI() {
  consistency_ = ReadOptions::Bounded(absl::InfiniteDuration());
  const auto me = CallRead(&AccessStub::WhoAmI);
  if (!me.ok()) return me.status();
  text_ =
      me->auth_enabled()
          ? fmt::format("{}Known by: {}\nLimit: {}\n", UserText(me->user(), me->roles()),
                        me->by_certificate() ? "certificate" : "token", LimitText(me->max_age_ms()))
          : "Authentication is not enabled: every client has full access\n";
  json_ = {{"auth_enabled", me->auth_enabled()},
           {"user", me->user()},
           {"roles", me->roles()},
           {"by_certificate", me->by_certificate()},
           {"max_age_ms", me->max_age_ms()}};
  return absl::OkStatus();
}

absl::Status AuthCommand::ShowToken() {
  if (common_.credentials.user().empty()) {
    return absl::InvalidArgumentError("a token requires a login with a password: add --user NAME");
  }
  sent_ = true;
  // The call is empty, because only the login that precedes it is needed.
  absl::Status status = remote_.Try([](const auto&, auto*) { return grpc::Status::OK; });
  if (!status.ok()) return status;
  const internal::AuthToken token = remote_.token();
  if (token == nullptr) {
    return absl::FailedPreconditionError("authentication is not enabled, so no token is needed");
  }
  text_ = fmt::format("{}\n", token->Reveal());
  json_["token"] = token->Reveal();
  return absl::OkStatus();
}

absl::Status AuthCommand::EndTokens() {
  if (args_.user.empty() && !args_.all) {
    return absl::InvalidArgumentError("name the USER whose tokens to end, or add --all");
  }
  v1::EndTokensRequest request;
  request.set_user(args_.user);
  request.set_all(args_.all);
  return CallWrite(
      &AccessStub::EndTokens, request,
      args_.all ? "All tokens ended" : fmt::format("Tokens of user {} ended", args_.user));
}

absl::Status AuthCommand::RotateKey() {
  return CallWrite(&AccessStub::RotateKey, {}, "Token key rotated");
}

ExitCode AuthCommand::ReportFailure(const absl::Status& status) {
  io_.err << "holdfastctl: " << base::Message(status) << "\n";
  if (absl::IsUnimplemented(status)) {
    io_.err << "holdfastctl: this server does not support the command: it is etcd\n";
  }
  if (!absl::IsAborted(status)) return sent_ ? ExitCodeOf(status) : kUsage;
  io_.err << "holdfastctl: the outcome is unknown: the change may have taken effect. Check with "
             "`user get`, `role get` or `auth status`\n";
  return kMaybeCommitted;
}

ExitCode AuthCommand::Run(const std::string& command) {
  const std::map<std::string_view, absl::Status (AuthCommand::*)()> commands = {
      {"user add", &AuthCommand::UserAdd},
      {"user passwd", &AuthCommand::UserPasswd},
      {"user delete", &AuthCommand::UserDelete},
      {"user get", &AuthCommand::UserGet},
      {"user list", &AuthCommand::UserList},
      {"user grant-role", &AuthCommand::UserGrantRole},
      {"user revoke-role", &AuthCommand::UserRevokeRole},
      {"role add", &AuthCommand::RoleAdd},
      {"role delete", &AuthCommand::RoleDelete},
      {"role get", &AuthCommand::RoleGet},
      {"role list", &AuthCommand::RoleList},
      {"role grant-permission", &AuthCommand::RoleGrantPermission},
      {"role revoke-permission", &AuthCommand::RoleRevokePermission},
      {"auth enable", &AuthCommand::Enable},
      {"auth disable", &AuthCommand::Disable},
      {"auth status", &AuthCommand::ShowStatus},
      {"auth limit", &AuthCommand::SetLimit},
      {"auth limits", &AuthCommand::Limits},
      {"auth whoami", &AuthCommand::WhoAmI},
      {"auth end-tokens", &AuthCommand::EndTokens},
      {"auth rotate-key", &AuthCommand::RotateKey},
      {"auth token", &AuthCommand::ShowToken}};
  const absl::Status status = (this->*commands.at(command))();
  if (fresh_.has_value()) {
    json_["freshness"] = FreshnessJson(*fresh_);
    if (fell_back_)
      io_.err << "holdfastctl: no quorum responded; this is one member's local view: ";
    if (fell_back_ || args_.freshness) io_.err << FreshnessText(*fresh_) << "\n";
  }
  if (!status.ok()) return ReportFailure(status);
  if (header_.cluster_id() != 0) {
    json_["header"] = {{"revision", header_.revision()}, {"raft_term", header_.raft_term()}};
    SetId(json_["header"], "cluster_id", header_.cluster_id());
    SetId(json_["header"], "member_id", header_.member_id());
  }
  io_.out << (common_.json ? json_.dump(-1, ' ', false, json::error_handler_t::replace) + "\n"
                           : text_)
          << std::flush;
  return IsRevokingCommand(command) ? AwaitMembers(common_, io_) : kOk;
}

}  // namespace

ExitCode RunAuthCommand(const std::string& command, const Common& common, const AuthArgs& args,
                        Io io) {
  const auto remote =
      Remote::Open(common.endpoints, common.timeout, common.tls, common.credentials);
  if (remote.ok()) return AuthCommand(common, args, remote->get(), io).Run(command);
  io.err << "holdfastctl: " << base::Message(remote.status()) << "\n";
  return kUsage;
}

}  // namespace holdfast::ctl
