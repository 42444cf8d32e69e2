// Checks and hashes passwords with bcrypt on low-priority threads, so that logins do not slow down
// other requests (Auth L4). It merges identical checks, caches correct passwords and serves client
// addresses round-robin (Auth L5). It also delays its responses to clients that guess passwords
// (Auth L6). A job is one bcrypt computation, for which several callers may wait.
//
// Thread-safe. Only Stop() and Step() block. Each `done` callback runs exactly once with no lock
// held, either immediately or on a thread of the pool. It may get ErrTooManyRequests or ErrStopped.
//
// Memory use is bounded. The constants below limit the jobs, their callers, the delayed responses
// and both caches, and no entry has a size that a caller can choose.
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
  // The limit on queued hashes. Beyond it, the newest job of the address with the longest queue is
  // rejected.
  static constexpr size_t kJobsMax = 10'000;
  // Once this many callers are waiting for jobs, no caller may join an identical check. A new job
  // still accepts its first caller.
  static constexpr size_t kCallersMax = 100'000;
  // The most entries in the cache of correct passwords, and their lifetime.
  static constexpr size_t kCachedMax = 100'000;
  static constexpr absl::Duration kCacheTtl = absl::Minutes(10);
  // The limit on tracked pairs of address and user. Each pair has a LoginThrottle, which counts its
  // failures and delays its responses after repeated ones.
  static constexpr size_t kThrottlesMax = 100'000;
  // The limit on delayed responses. Beyond it, a response that would be delayed is replaced by an
  // error, which reveals nothing about the password.
  static constexpr size_t kDelayedMax = 100'000;

  struct Options {
    // The bcrypt cost for new hashes, and for checks of users that do not exist.
    int cost = base::kBcryptCostDefault;
    bool threads = true;  // If false, jobs run only in calls of Step().
  };

  struct Attempt {
    std::string address = {};  // The client's host, without a port.
    std::string user = {};
    // UserRecord::password_id(): the auth revision at which the user's password was last set or its
    // tokens were revoked, or 0 if there is no such user. It is only part of the key by which
    // checks are cached and merged, so no value can make a wrong password match.
    uint64_t password_id = 0;
    // The stored hash, or empty if the user does not exist or has no password. The check then
    // always returns false, with the same cost and delays as for a wrong password.
    std::string hash = {};
    base::Secret password = {};
    // Optional. Returns true if the caller has gone away, so that the pool may skip the hash and
    // fail with ErrTooManyRequests. It is called with no lock held, and never after `done`.
    std::function<bool()> abandoned = {};
    // True if the client also sent a token that was issued for this same password, as
    // Tokens::ProvesPassword verifies (Auth L3). The password is then treated like a cached correct
    // password.
    bool proven_by_token = false;
  };

  using CheckCallback = absl::AnyInvocable<void(absl::StatusOr<bool>) &&>;
  using HashCallback = absl::AnyInvocable<void(absl::StatusOr<std::string>) &&>;

  // `runtime` supplies the clock and the threads, and must outlive the pool. The threads start with
  // the first job.
  PasswordPool(base::Runtime* runtime, Options options);
  ~PasswordPool();  // Calls Stop().

  // Calls `done` with true if the attempt's password matches its hash.
  void Check(Attempt attempt, CheckCallback done);
  // Calls `done` with the bcrypt hash of a new password. `done` may also get the errors of
  // base::HashPassword, such as InvalidArgument if bcrypt would ignore part of the password.
  void Hash(base::Secret password, HashCallback done);
  // Fails all queued jobs and waits for the hashes in progress. Every `done` has run when it
  // returns. Only the owner may call it, any number of times, but not from a `done` callback.
  void Stop();

  // Delivers one delayed response that is due, or else runs one job. Returns false if there was
  // nothing to do. The pool's threads call it, so the owner needs to only if Options::threads is
  // false. It computes the hash and runs `done` on the calling thread.
  bool Step();

  uint64_t hashes() const;  // The number of hashes computed so far.
  size_t waiting() const;   // The number of callers that have no response yet.

 private:
  class Impl;
  const std::unique_ptr<Impl> impl_;
};

}  // namespace holdfast::server
