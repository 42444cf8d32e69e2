#include "bench/harness/auth_calls.h"

#include <fmt/format.h>
#include <grpcpp/generic/generic_stub.h>

#include <utility>

#include "base/check.h"
#include "base/prefix_end.h"
#include "base/strings.h"
#include "bench/cluster/connect.h"
#include "bench/harness/raw_calls.h"
#include "client/config/login_secret.h"
#include "etcd/auth.pb.h"
#include "etcd/rpc.grpc.pb.h"

namespace holdfast::bench {
namespace {

absl::Status AddRole(const UserCalls& calls, const std::string& prefix) {
  etcdserverpb::AuthRoleAddRequest add;
  add.set_name(kBenchRole);
  etcdserverpb::AuthRoleGrantPermissionRequest grant;
  grant.set_name(kBenchRole);
  grant.mutable_perm()->set_permtype(etcdserverpb::Permission::READWRITE);
  grant.mutable_perm()->set_key(prefix);
  grant.mutable_perm()->set_range_end(base::PrefixEnd(prefix));
  const absl::Status added = calls.Call("/etcdserverpb.Auth/RoleAdd", add);
  return added.ok() ? calls.Call("/etcdserverpb.Auth/RoleGrantPermission", grant) : added;
}

absl::Status AddUser(const UserCalls& calls, const std::string& user, const std::string& role) {
  etcdserverpb::AuthUserAddRequest add;
  add.set_name(user);
  add.set_password(kBenchPassword);
  add.mutable_options()->set_no_password(false);
  etcdserverpb::AuthUserGrantRoleRequest grant;
  grant.set_user(user);
  grant.set_role(role);
  const absl::Status added = calls.Call(kUserAddMethod, add);
  return added.ok() ? calls.Call(kUserGrantRoleMethod, grant) : added;
}

}  // namespace

UserCalls::UserCalls(const std::string& endpoint, std::string token, absl::Duration timeout)
    : token_(std::move(token)), timeout_(timeout) {
  grpc::ChannelArguments arguments;
  arguments.SetInt(GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);
  arguments.SetInt(GRPC_ARG_ENABLE_HTTP_PROXY, 0);
  channel_ = ConnectChannel(endpoint, arguments);
}

absl::Status UserCalls::Call(const char* method, const google::protobuf::MessageLite& request,
                             google::protobuf::MessageLite* response) const {
  grpc::CompletionQueue queue;
  grpc::ClientContext context;
  context.set_deadline(gpr_time_from_nanos(absl::ToInt64Nanoseconds(timeout_), GPR_TIMESPAN));
  AttachToken(token_, context);
  const auto call =
      grpc::GenericStub(channel_).PrepareUnaryCall(&context, method, Pack(request), &queue);
  grpc::ByteBuffer reply;
  grpc::Status status;
  void* tag = &status;
  bool ok = false;
  call->StartCall();
  call->Finish(&reply, &status, tag);
  CHECK(queue.Next(&tag, &ok));
  if (status.ok() && response != nullptr && !Unpack(reply, response)) {
    return absl::InternalError(fmt::format("cannot parse the response of {}", method));
  }
  return {absl::StatusCode(status.error_code()), status.error_message()};
}

absl::Status UserCalls::LogIn(const std::string& user, const std::string& password) {
  etcdserverpb::AuthenticateRequest request;
  request.set_name(user);
  request.set_password(password);
  etcdserverpb::AuthenticateResponse response;
  absl::Status status = Call(kAuthenticateMethod, request, &response);
  if (status.ok()) token_ = response.token();
  return status;
}

absl::Status UserCalls::Get(const std::string& key, bool serializable) const {
  etcdserverpb::RangeRequest request;
  request.set_key(key);
  request.set_serializable(serializable);
  etcdserverpb::RangeResponse response;
  const absl::Status status = Call(kKvRangeMethod, request, &response);
  return status.ok() && response.kvs().empty() ? absl::NotFoundError("no key " + key) : status;
}

absl::Status UserCalls::Put(const std::string& key, const std::string& value) const {
  etcdserverpb::PutRequest request;
  request.set_key(key);
  request.set_value(value);
  return Call(kKvPutMethod, request);
}

absl::Status UserCalls::SwitchAuth(bool on) const {
  return on ? Call("/etcdserverpb.Auth/AuthEnable", etcdserverpb::AuthEnableRequest())
            : Call("/etcdserverpb.Auth/AuthDisable", etcdserverpb::AuthDisableRequest());
}

absl::Status LogInTo(const std::vector<std::string>& endpoints, const Credentials& credentials) {
  if (absl::Status status = credentials.Validate(); !status.ok()) return status;
  const auto given = internal::ReadLoginSecret(credentials);
  if (!given.ok()) return given.status();
  const std::string secret(given->secret->Reveal());
  if (given->user.empty()) {
    SetLoginOf(endpoints, {credentials, secret});
    return absl::OkStatus();
  }
  size_t at = 0;
  UserCalls calls(endpoints[at]);
  absl::Status status = calls.LogIn(given->user, secret);
  while ((absl::IsUnavailable(status) || absl::IsDeadlineExceeded(status)) &&
         at + 1 < endpoints.size()) {
    calls = UserCalls(endpoints[++at]);
    status = calls.LogIn(given->user, secret);
  }
  if (!status.ok() && status.message() != "etcdserver: authentication is not enabled") {
    const std::string why = absl::IsUnavailable(status)
                                ? ExplainFailedCall(endpoints[at], base::Message(status))
                                : std::string(base::Message(status));
    return {status.code(), fmt::format("cannot log in at {}: {}", endpoints[at], why)};
  }
  SetLoginOf(endpoints, {credentials, calls.token()});
  return absl::OkStatus();
}

absl::Status SetUpAuth(const std::vector<std::string>& endpoints, const std::string& prefix,
                       const std::vector<std::string>& users) {
  const UserCalls calls(endpoints[0]);
  absl::Status status = AddRole(calls, prefix);
  if (status.ok()) status = AddUser(calls, "root", "root");
  for (const std::string& user : users) {
    if (status.ok()) status = AddUser(calls, user, kBenchRole);
  }
  if (status.ok()) status = calls.SwitchAuth(true);
  if (status.ok()) status = LogInTo(endpoints, Credentials::Password("root", kBenchPassword));
  return status.ok() ? AwaitApplied(endpoints, prefix) : status;
}

absl::Status AwaitApplied(const std::vector<std::string>& endpoints, const std::string& key) {
  for (const std::string& endpoint : endpoints) {
    absl::Status status =
        UserCalls(endpoint, LoginOf(endpoint).token).Get(key, /*serializable=*/false);
    if (!status.ok() && !absl::IsNotFound(status)) return status;
  }
  return absl::OkStatus();
}

}  // namespace holdfast::bench
