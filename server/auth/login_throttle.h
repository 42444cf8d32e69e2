// Slows down password guessing. One object tracks the login attempts of one client address for one
// user, and decides how long their responses are delayed (Auth L6).
//
// Delaying responses is not enough. A cached correct password is accepted immediately, so the lack
// of a quick response already tells an attacker that a guess is wrong. This class therefore also
// counts distinct passwords as they arrive: a misconfigured client repeats one password, whereas an
// attacker tries many.
//
// When an attempt arrives, call IsGuessing. Then call TryStartHash if it returned true, and
// RecordAttempt otherwise. Call RecordResult after the password check, or only RecordSuccess if the
// password is already known to be correct. Not thread-safe. `now` may come from any monotonic
// clock. `password` is a keyed hash of the attempted password. Equal passwords must have equal
// hashes.
#pragma once

#include <algorithm>
#include <cstring>
#include <vector>

#include "absl/time/time.h"
#include "server/auth/fingerprints.h"

namespace holdfast::server {

class LoginThrottle {
 public:
  // From this many consecutive failures on, responses are delayed. The delay starts at kDelayMin
  // and doubles with each result, up to kDelayMax.
  static constexpr int kFailuresBeforeDelay = 5;
  static constexpr absl::Duration kDelayMin = absl::Seconds(1);
  static constexpr absl::Duration kDelayMax = absl::Seconds(30);
  // Failures are forgotten this long after the last attempt.
  static constexpr absl::Duration kFailuresKeptFor = absl::Hours(1);
  // A client counts as guessing once it has tried this many distinct passwords without success.
  static constexpr size_t kGuessesMax = 16;
  // The oldest of those passwords is forgotten in each such interval.
  static constexpr absl::Duration kForgetGuessInterval = absl::Minutes(1);

  // Returns true if the client has tried too many distinct passwords. A correct password must then
  // get no faster response than a wrong one.
  bool IsGuessing(absl::Duration now) {
    for (; !guesses_.empty() && now >= forget_at_; forget_at_ += kForgetGuessInterval) {
      guesses_.erase(guesses_.begin());
    }
    return guesses_.size() >= kGuessesMax;
  }

  // Records an attempt when it arrives. REQUIRES: !IsGuessing(now).
  void RecordAttempt(const Fingerprint& password, absl::Duration now) {
    if (guesses_.empty()) forget_at_ = now + kForgetGuessInterval;
    if (std::ranges::count(guesses_, Truncate(password)) == 0)
      guesses_.push_back(Truncate(password));
  }

  // Limits a guessing client to one password hash per delay. Returns false if it is too early for
  // the next one.
  bool TryStartHash(absl::Duration now) {
    if (now < next_hash_at_) return false;
    next_hash_at_ = now + std::max(delay_, kDelayMin);
    return true;
  }

  // Records the result of a password check, and returns how long to delay the response. Once
  // responses are being delayed, a success is delayed as long as a failure would be.
  absl::Duration RecordResult(const Fingerprint& password, bool matches, absl::Duration now) {
    if (now - last_result_at_ >= kFailuresKeptFor) ResetFailures();
    last_result_at_ = now;
    if (!matches) failures_ = std::min(failures_ + 1, kFailuresBeforeDelay);
    if (failures_ == kFailuresBeforeDelay) delay_ = std::clamp(2 * delay_, kDelayMin, kDelayMax);
    const absl::Duration delay = delay_;
    if (matches) RecordSuccess(password);
    return delay;
  }

  // Records a correct password. The other guesses are kept, so that a successful login from the
  // same address gives an attacker no new attempts.
  void RecordSuccess(const Fingerprint& password) {
    std::erase(guesses_, Truncate(password));
    ResetFailures();
  }

 private:
  static uint64_t Truncate(const Fingerprint& fingerprint) {
    uint64_t front = 0;
    std::memcpy(&front, fingerprint.data(), sizeof(front));
    return front;
  }
  void ResetFailures() {
    failures_ = 0;
    delay_ = absl::ZeroDuration();
  }

  int failures_ = 0;  // Counts consecutive failures.
  absl::Duration delay_;
  absl::Duration last_result_at_;
  std::vector<uint64_t> guesses_;  // Oldest first.
  absl::Duration forget_at_;
  absl::Duration next_hash_at_;
};

}  // namespace holdfast::server
