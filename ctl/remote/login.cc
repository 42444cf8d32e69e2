#include "ctl/remote/login.h"

#include <algorithm>
#include <memory>
#include <string_view>

#include <fmt/format.h>

#include "base/steady.h"
#include "base/strings.h"
#include "client/call/grpc_time.h"
#include "client/call/outcome.h"
#include "client/call/rpc.h"
#include "ctl/remote/remote.h"
#include "etcd/auth.grpc.pb.h"
#include "protocol/etcd_texts.h"

namespace holdfast::ctl {
namespace {

constexpr absl::Duration kLoginBackoffMin = absl::Seconds(1);
constexpr absl::Duration kLoginBackoffMax = absl::Seconds(60);

}  // namespace

bool NeedsNewLogin(const absl::Status& status) {
  return internal::AuthWordIn(base::Message(status)) == internal::AuthWord::kNoLogin;
}

bool IsAuthDataStale(const absl::Status& status) {
  return internal::AuthWordIn(base::Message(status)) == internal::AuthWord::kOldRights;
}

bool IsAccessDenied(const absl::Status& status) {
  return absl::IsUnauthenticated(status) || absl::IsPermissionDenied(status);
}

absl::Status Login::RunWithToken(const Route& route, absl::Duration timeout,
                                 const Attempt& attempt) {
  CachedToken rejected;
  while (true) {
    const auto token = GetToken(route, timeout, rejected);
    if (!token.ok()) return token.status();
    absl::Status status = attempt(*token);
    // If auth was turned on after the login, the server has identified the caller by its
    // certificate instead.
    const bool mistaken =
        credentials_.given() && *token == nullptr && !rejected.has_value() &&
        internal::AuthWordIn(base::Message(status)) == internal::AuthWord::kDenied;
    if (!NeedsNewLogin(status) && !mistaken) return status;
    if (rejected.has_value() || !credentials_.given()) {
      const char* const advice = !credentials_.given() ? "auth is on: log in with --user NAME"
                                 : credentials_.user().empty()
                                     ? "get a new token with `holdfastctl --user NAME auth token`"
                                     : "even after a new login: try again";
      return absl::UnauthenticatedError(fmt::format("{} ({})", base::Message(status), advice));
    }
    rejected = *token;
  }
}

absl::Status Login::Call(const Route& route, absl::Duration timeout,
                         const std::function<grpc::Status(grpc::ClientContext*)>& call) {
  return RunWithToken(route, timeout, [&](const internal::AuthToken& token) {
    grpc::ClientContext context;
    context.set_deadline(internal::GrpcDeadlineIn(timeout));
    route.Address(token, context);
    return FromGrpc(call(&context), route.endpoint);
  });
}

internal::AuthToken Login::token() {
  const std::lock_guard lock(mutex_);
  return token_.value_or(nullptr);
}

absl::StatusOr<internal::AuthToken> Login::GetToken(const Route& route, absl::Duration timeout,
                                                    const CachedToken& rejected) {
  if (!credentials_.given()) return internal::AuthToken();
  const std::lock_guard lock(mutex_);
  if (token_.has_value() && token_ != rejected) return *token_;
  token_.reset();
  const auto who = internal::ReadLoginSecret(credentials_);
  if (!who.ok()) return absl::UnauthenticatedError(who.status().message());
  auto token = who->user.empty() ? who->secret : Authenticate(route, timeout, *who);
  if (token.ok()) token_ = *token;
  return token;
}

absl::StatusOr<internal::AuthToken> Login::Authenticate(const Route& route, absl::Duration timeout,
                                                        const internal::LoginSecret& who) {
  if (failed_login_.password.Reveal() != who.secret->Reveal()) failed_login_ = {};
  if (base::SteadyNow() - failed_login_.at < failed_login_.pause) return failed_login_.error;
  etcdserverpb::AuthenticateRequest request;
  request.set_name(who.user);
  request.mutable_password()->assign(who.secret->Reveal());
  etcdserverpb::AuthenticateResponse response;
  grpc::ClientContext context;
  context.set_deadline(internal::GrpcDeadlineIn(timeout));
  const auto stub = etcdserverpb::Auth::NewStub(route.channel);
  const absl::Status status =
      FromGrpc(stub->Authenticate(&context, request, &response), route.endpoint);
  base::Wipe(request.mutable_password());
  const std::string_view error_text = base::Message(status);
  if (error_text.ends_with(protocol::etcd::kAuthNotEnabled)) return internal::AuthToken();
  if (error_text.contains(protocol::etcd::kAuthFailed)) {
    failed_login_ = {*who.secret, absl::UnauthenticatedError(status.message()), base::SteadyNow(),
                     std::clamp(2 * failed_login_.pause, kLoginBackoffMin, kLoginBackoffMax)};
    return failed_login_.error;
  }
  if (absl::IsResourceExhausted(status)) return absl::UnavailableError(status.message());
  if (!status.ok()) return status;
  // Validates the token like one from a file, because not every string can be sent as metadata.
  const auto token =
      internal::ReadLoginSecret(Credentials::Token(std::move(*response.mutable_token())));
  if (!token.ok())
    return absl::UnavailableError("its response to the login contains no usable token");
  return token->secret;
}

}  // namespace holdfast::ctl
