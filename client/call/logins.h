// Logs a client in, and holds the auth token that all its calls, streams and mirrors (local copies
// of key prefixes) share (Auth C1 to C3).
//
// There is no background renewal. A caller whose token is rejected asks for a new login, and all
// callers that ask in the meantime share that login. A rejected token stays in use until there is a
// new one, because the rejection may be the store's fault. When a store that rejected every client
// is fixed, calls thus work immediately, even while logins are backing off.
//
// A waiting callback is kept until the login ends, which takes at most kDeadline. All methods are
// thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "base/rng.h"
#include "client/config/login_secret.h"
#include "holdfast/credentials.h"

namespace holdfast::internal {

class Dispatcher;

class Logins {
 public:
  // The back-off before a rejected secret is tried again. It doubles, with full jitter.
  static constexpr absl::Duration kBackoffFirst = absl::Seconds(1);
  static constexpr absl::Duration kBackoffMax = absl::Seconds(60);
  // The deadline of one login across all endpoints. It is longer than the time for which a server
  // delays a rejection (Auth L6).
  static constexpr absl::Duration kDeadline = absl::Seconds(35);

  struct IssuedToken {
    // Null if the store has auth disabled. Before the first login it is a placeholder that no store
    // accepts, because a request without a token would run as the user of the client certificate.
    AuthToken token = nullptr;
    uint64_t number = 0;  // The number of the login that returned the token, or 0 before the first.
  };
  // Receives the result of Renew. OK means that there is a newer token, and UNAUTHENTICATED that
  // these credentials cannot get one. Any other code leaves that question open.
  using Done = absl::AnyInvocable<void(const absl::Status&) &&>;

  // `dispatcher`, which runs the client's calls, owns this object. `seed` seeds the jitter. There
  // is no login until the first Renew. REQUIRES: credentials.given().
  Logins(Dispatcher* dispatcher, Credentials credentials, uint64_t seed);

  IssuedToken current_token() const;
  // Gets a token to replace the one whose number is `rejected`, and tries the endpoint with the
  // index `first`, if given, before the others. `done` runs once, either inside this call or on the
  // event loop's thread. With `one_round`, a new login tries each endpoint only once.
  void Renew(uint64_t rejected, std::optional<size_t> first, Done done, bool one_round = false);
  // Reports that the store has also rejected a token that was just obtained, which counts as a
  // failed login. `message` is the server's reason. Returns the error for the caller.
  absl::Status OnNewTokenRejected(const std::string& message);
  absl::Status failure() const;  // The error of the last login, or OK.
  // Returns false if the secret's file has never been readable, so that no store has seen these
  // credentials.
  bool has_secret() const;
  // Takes over the last secret that `parent` has read, for as long as the file is unreadable.
  void InheritSecret(const Logins& parent);

  // These append the login counts to `out`: as text with the last error, or as Prometheus metrics.
  void DumpTo(std::string* out) const;
  void MetricsTo(std::string* out) const;

 private:
  bool UseSecretIfNew(const absl::StatusOr<LoginSecret>& read)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Returns the result of Renew if it needs no request, or nullopt if it needs a login.
  std::optional<absl::Status> ResultWithoutLogin(const absl::StatusOr<LoginSecret>& read)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void SendLogin(const LoginSecret& login, std::optional<size_t> first, bool one_round = false);
  void OnLoginResponse(const absl::Status& status, AuthToken token);
  void SetToken(AuthToken token) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void BackOff(absl::Status why) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  absl::Duration Now() const;

  Dispatcher& dispatcher_;
  const Credentials credentials_;

  mutable absl::Mutex mutex_;
  base::Rng rng_ ABSL_GUARDED_BY(mutex_);
  IssuedToken current_ ABSL_GUARDED_BY(mutex_);
  std::vector<Done> waiting_ ABSL_GUARDED_BY(mutex_);  // Not empty while a login is in flight.
  LoginSecret login_ ABSL_GUARDED_BY(mutex_);          // The last secret that could be read.
  absl::Status file_problem_ ABSL_GUARDED_BY(mutex_);
  absl::Status failure_ ABSL_GUARDED_BY(mutex_);
  absl::Status backoff_error_ ABSL_GUARDED_BY(mutex_);
  absl::Duration backoff_until_ ABSL_GUARDED_BY(mutex_) = -absl::InfiniteDuration();
  int backoffs_ ABSL_GUARDED_BY(mutex_) = 0;  // Counts consecutive back-offs.
  uint64_t failed_ ABSL_GUARDED_BY(mutex_) = 0;
};

}  // namespace holdfast::internal
