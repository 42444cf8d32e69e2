// Logs in for the gRPC calls that holdfastctl makes without the client library, and logs in again
// when the server rejects the token (Auth C1).
//
// Login is thread-safe, and performs one login at a time. It returns Unauthenticated if the server
// does not accept the caller's identity, in which case the call had no effect.
#pragma once

#include <functional>
#include <mutex>
#include <optional>
#include <utility>

#include <grpcpp/client_context.h>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "client/config/login_secret.h"

namespace holdfast::ctl {

struct Route;

// Returns whether the server requires a new token. Also works for a watch's cancel_reason.
bool NeedsNewLogin(const absl::Status& status);
// Returns whether the member did nothing because its users and roles are too stale to authorize the
// caller. Another member may be able to (Auth O3, T4).
bool IsAuthDataStale(const absl::Status& status);
// Returns whether the call was denied for the caller's identity or permissions. The other members
// would deny it too.
bool IsAccessDenied(const absl::Status& status);

class Login {
 public:
  // Sends one request with the given token, which is null if there is none to send.
  using Attempt = std::function<absl::Status(const internal::AuthToken&)>;

  explicit Login(Credentials credentials) : credentials_(std::move(credentials)) {}

  // Runs `attempt` with the current token. If the server requires a new login, logs in and runs it
  // once more. A login is sent to `route`, which is an endpoint and its channel, with the given
  // `timeout`.
  absl::Status RunWithToken(const Route& route, absl::Duration timeout, const Attempt& attempt);
  // Like RunWithToken, for a single gRPC call. The context that `call` gets has the token and a
  // deadline.
  absl::Status Call(const Route& route, absl::Duration timeout,
                    const std::function<grpc::Status(grpc::ClientContext*)>& call);
  // Returns the token of the last login, or null if there was none or auth was off.
  internal::AuthToken token();

 private:
  using CachedToken = std::optional<internal::AuthToken>;

  // Returns the current token. Logs in first if there is none, or if it is the `rejected` one.
  absl::StatusOr<internal::AuthToken> GetToken(const Route& route, absl::Duration timeout,
                                               const CachedToken& rejected);
  absl::StatusOr<internal::AuthToken> Authenticate(const Route& route, absl::Duration timeout,
                                                   const internal::LoginSecret& who);

  // The last failed login. A wrong password is retried with a growing delay, because the server
  // treats repeated failures as guessing, and would then delay the right password too (Auth L6).
  struct FailedLogin {
    base::Secret password;
    absl::Status error;
    absl::Duration at;
    absl::Duration pause;
  };

  const Credentials credentials_;
  std::mutex mutex_;
  CachedToken token_;
  FailedLogin failed_login_;
};

}  // namespace holdfast::ctl
