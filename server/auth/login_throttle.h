// Slows down password guessing. One object tracks the login attempts of one client address for one
// user, and decides how long their responses are delayed (Auth L6).
//
// Delaying responses is not enough. A cached correct password is accepted immediately, so the lack
// of a quick response already tells an attacker that a guess is wrong. This class therefore also
// counts distinct passwords as they arrive: a misconfigured client repeats one password, whereas an
// attacker tries many.
//
// Not thread-safe. `now` may come from any monotonic clock.
#pragma once

#include <algorithm>
#include <cstring>
#include <vector>

#include "absl/time/time.h"
#include "server/auth/fingerprints.h"

namespace holdfast::server {

class Guessing {
 public:
  static constexpr int kHeldFromFailure = 5;
  static constexpr absl::Duration kHoldMin = absl::Seconds(1);
  static constexpr absl::Duration kHoldMax = absl::Seconds(30);
  // Counted from the last attempt.
  static constexpr absl::Duration kFailuresKeptFor = absl::Hours(1);
  // A client counts as guessing once it has tried this many distinct passwords without success.
  static constexpr size_t kGuessesMax = 16;
  static constexpr absl::Duration kOneGuessForgottenIn = absl::Minutes(1);

  // Returns true if the client has tried too many distinct passwords. A correct password must then
  // get no faster response than a wrong one.
  bool TriesMany(absl::Duration now) {
    for (; !guesses_.empty() && now >= forget_at_; forget_at_ += kOneGuessForgottenIn) {
      guesses_.erase(guesses_.begin());
    }
    return guesses_.size() >= kGuessesMax;
  }

  // Records an attempt when it arrives. REQUIRES: !IsGuessing(now).
  void Tries(const Fingerprint& password, absl::Duration now) {
    if (guesses_.empty()) forget_at_ = now + kOneGuessForgottenIn;
    if (std::ranges::count(guesses_, Short(password)) == 0) guesses_.push_back(Short(password));
  }

  // Limits a guessing client to one password hash per delay. Returns false if it is too early for
  // the next one.
  bool TakeTurn(absl::Duration now) {
    if (now < next_turn_) return false;
    next_turn_ = now + std::max(hold_, kHoldMin);
    return true;
  }

  // Records the result of a password check, and returns how long to delay the response. Once
  // responses are being delayed, a success is delayed as long as a failure would be.
  absl::Duration Judged(const Fingerprint& password, bool matches, absl::Duration now) {
    if (now - judged_at_ >= kFailuresKeptFor) EndRow();
    judged_at_ = now;
    if (!matches) failures_ = std::min(failures_ + 1, kHeldFromFailure);
    if (failures_ == kHeldFromFailure) hold_ = std::clamp(2 * hold_, kHoldMin, kHoldMax);
    const absl::Duration hold = hold_;
    if (matches) Passed(password);
    return hold;
  }

  // Records a correct password. The other guesses are kept, so that a successful login from the
  // same address gives an attacker no new attempts.
  void Passed(const Fingerprint& password) {
    std::erase(guesses_, Short(password));
    EndRow();
  }

 private:
  static uint64_t Short(const Fingerprint& print) {
    uint64_t front = 0;
    std::memcpy(&front, print.data(), sizeof(front));
    return front;
  }
  void EndRow() {
    failures_ = 0;
    hold_ = absl::ZeroDuration();
  }

  int failures_ = 0;  // Counts consecutive failures.
  absl::Duration hold_;
  absl::Duration judged_at_;
  std::vector<uint64_t> guesses_;  // Oldest first.
  absl::Duration forget_at_;
  absl::Duration next_turn_;
};

}  // namespace holdfast::server
