// Logs in for the calls that holdfastctl makes without the client library (Auth C1).
//
// Threads: any; one login at a time.
// Errors: Unauthenticated if the store does not accept who is calling; that had no effect.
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

// The store wants another token than the one it got. Also of a watch's cancel_reason.
bool WantsLogin(const absl::Status& status);
// This member cannot judge the caller, and did nothing; another one may (Auth O3, T4).
bool CannotJudge(const absl::Status& status);
// For who is calling, or for the caller's rights: the other members would say the same.
bool IsRefusal(const absl::Status& status);

class Login {
 public:
  using Attempt = std::function<absl::Status(const internal::AuthToken&)>;

  explicit Login(Credentials credentials) : credentials_(std::move(credentials)) {}

  // Runs `attempt`, and once more after a new login if the store wants one. A login goes by `route`
  // and has `timeout`.
  absl::Status With(const Route& route, absl::Duration timeout, const Attempt& attempt);
  // The same for one call, whose context has the token and a deadline.
  absl::Status Call(const Route& route, absl::Duration timeout,
                    const std::function<grpc::Status(grpc::ClientContext*)>& call);
  // Of the last login. Null: there was none, or auth was off.
  internal::AuthToken token();

 private:
  using Held = std::optional<internal::AuthToken>;

  // The token in use; a new one if there is none, or if it is the one that was `refused`.
  absl::StatusOr<internal::AuthToken> Get(const Route& route, absl::Duration timeout,
                                          const Held& refused);
  absl::StatusOr<internal::AuthToken> Authenticate(const Route& route, absl::Duration timeout,
                                                   const internal::LoginSecret& who);

  // A wrong password is tried less and less often: the store takes many tries for guessing, and
  // would hold back the right one too (Auth L6).
  struct Wrong {
    base::Secret password;
    absl::Status said;
    absl::Duration at;
    absl::Duration pause;
  };

  const Credentials credentials_;
  std::mutex mutex_;
  Held token_;
  Wrong wrong_;
};

}  // namespace holdfast::ctl
