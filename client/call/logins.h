// The token of one client, for all its calls, streams and mirrors (Auth C1 to C3).
//
// Nothing here runs by itself: whoever is refused asks for a new login, and all who ask meanwhile
// share it. A refused token stays in use until there is another, for a refusal is no proof: when a
// store that refused everybody is mended, calls work at once, however long the logins rest.
//
// Memory: who waits is kept until the login ends, within kDeadline. Threads: any.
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
  // After a refusal the same secret is not tried for up to so long: doubling, full jitter.
  static constexpr absl::Duration kRestFirst = absl::Seconds(1);
  static constexpr absl::Duration kRestMax = absl::Seconds(60);
  // Of one login, over all endpoints: longer than a server holds back a refusal (Auth L6).
  static constexpr absl::Duration kDeadline = absl::Seconds(35);

  struct Pass {
    // Null: the store has auth turned off. Before the first login it is one that no store takes:
    // without any, this client would be taken for whom its certificate names.
    AuthToken token = nullptr;
    uint64_t number = 0;  // of the login that gave it; 0: none has yet
  };
  // OK: there is a newer pass. UNAUTHENTICATED: these credentials give none. Else: nobody knows.
  using Done = absl::AnyInvocable<void(const absl::Status&) &&>;

  // `dispatcher` owns this. REQUIRES: credentials.given().
  Logins(Dispatcher* dispatcher, Credentials credentials, uint64_t seed);

  Pass pass() const;
  // Gets a pass in the place of number `refused`; asks the endpoint `first` first. `done` runs
  // once: inside this, or on the loop's thread.
  void Renew(uint64_t refused, std::optional<size_t> first, Done done);
  // A pass that was just got was refused too: as a login that failed. Returns what to tell.
  absl::Status OnUseless(const std::string& said);
  absl::Status failure() const;  // of the last login
  // False: the file was never readable, so no store has had a word on these credentials.
  bool has_secret() const;

  void DumpTo(std::string* out) const;
  void MetricsTo(std::string* out) const;

 private:
  bool TakeIfNew(const absl::StatusOr<LoginSecret>& read) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // What Renew is answered without asking anybody; nullopt: it takes a login.
  std::optional<absl::Status> AnswerNow(const absl::StatusOr<LoginSecret>& read)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Ask(const LoginSecret& login, std::optional<size_t> first);
  void OnAnswer(const absl::Status& status, AuthToken token);
  void Succeed(AuthToken token) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Rest(absl::Status why) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  absl::Duration Now() const;

  Dispatcher& dispatcher_;
  const Credentials credentials_;

  mutable absl::Mutex mutex_;
  base::Rng rng_ ABSL_GUARDED_BY(mutex_);
  Pass pass_ ABSL_GUARDED_BY(mutex_);
  std::vector<Done> waiting_ ABSL_GUARDED_BY(mutex_);  // not empty: a login is under way
  LoginSecret tried_ ABSL_GUARDED_BY(mutex_);          // the last that could be read
  absl::Status file_problem_ ABSL_GUARDED_BY(mutex_);
  absl::Status failure_ ABSL_GUARDED_BY(mutex_);
  absl::Status rests_for_ ABSL_GUARDED_BY(mutex_);
  absl::Duration rests_until_ ABSL_GUARDED_BY(mutex_) = -absl::InfiniteDuration();
  int rests_ ABSL_GUARDED_BY(mutex_) = 0;  // in a row
  uint64_t failed_ ABSL_GUARDED_BY(mutex_) = 0;
};

}  // namespace holdfast::internal
