// bcrypt, away from the threads that matter (Auth L4), as seldom as can be (L5), and slowly for
// whoever guesses (L6).
//
// Threads: all, and none is blocked but by Stop(). Each `done` is called exactly once, with no lock
// held: at once, or on a thread of the pool. Errors: ErrTooManyRequests, ErrStopped.
// No queue can grow: jobs, their callers, held answers and both memories each have a limit below,
// and nothing in them has a size that a caller chooses.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "absl/functional/any_invocable.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "base/password.h"
#include "base/runtime.h"
#include "base/secret.h"

namespace holdfast::server {

class PasswordPool {
 public:
  // Hashes to be computed; beyond it the newest of the longest line is refused.
  static constexpr size_t kJobsMax = 10'000;
  // From so many callers of jobs on, nobody joins an equal check. A new job still has its one.
  static constexpr size_t kCallersMax = 100'000;
  static constexpr size_t kPassedMax = 100'000;
  static constexpr absl::Duration kPassedFor = absl::Minutes(10);
  // Of address and user: guessing.h has what is kept of each, and the waits.
  static constexpr size_t kPairsMax = 100'000;
  // Beyond it what would be held is refused, which tells nothing of the password.
  static constexpr size_t kHeldMax = 100'000;

  struct Options {
    int cost = base::kBcryptCostDefault;  // of new hashes, and of users that do not exist
    bool threads = true;                  // false: nothing happens but in Step()
  };

  struct Attempt {
    std::string address = {};  // the host, without a port
    std::string user = {};
    uint64_t password_id = 0;
    // Empty: no such user, or no password. Always false then, at the same cost and the same waits.
    std::string hash = {};
    base::Secret password = {};
    // May be null. True: the caller has left, and the hash may be spared (ErrTooManyRequests).
    // Called with no lock held, and never after `done`.
    std::function<bool()> abandoned = {};
    // An earlier token proves this password (Auth L3): as good as one that is remembered here.
    bool proven = false;
  };

  using Checked = absl::AnyInvocable<void(absl::StatusOr<bool>) &&>;
  using Hashed = absl::AnyInvocable<void(absl::StatusOr<std::string>) &&>;

  PasswordPool(base::Runtime* runtime, Options options);
  ~PasswordPool();  // stops

  void Check(Attempt attempt, Checked done);
  // Also with the errors of base::HashPassword.
  void Hash(base::Secret password, Hashed done);
  // Waits for the hashes that have begun. Then everybody has an answer. By the owner, as often as
  // it likes, and not from within a `done`.
  void Stop();

  // Tells one held answer that is due, else does one job. False: there was nothing to do.
  bool Step();

  uint64_t hashes() const;  // computed so far
  size_t waiting() const;   // callers without an answer

 private:
  class Impl;
  const std::unique_ptr<Impl> impl_;
};

}  // namespace holdfast::server
