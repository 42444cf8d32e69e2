// What one address has tried as one user, and how long it waits for that (Auth L6).
//
// Holding answers back is not enough. A password that passed before is answered at once, so "no
// quick yes" means "wrong", and a guesser need not wait to hear it. But a misconfigured client
// repeats one password, and a guesser tries many: these are counted when they arrive.
//
// Threads: one at a time. `now` is of any clock that does not go back.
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
  static constexpr absl::Duration kFailuresKeptFor = absl::Hours(1);  // after the last one
  // Different passwords that have not passed.
  static constexpr size_t kGuessesMax = 16;
  static constexpr absl::Duration kOneGuessForgottenIn = absl::Minutes(1);

  // True: nothing may be told sooner for a right password than for a wrong one.
  bool TriesMany(absl::Duration now) {
    for (; !guesses_.empty() && now >= forget_at_; forget_at_ += kOneGuessForgottenIn) {
      guesses_.erase(guesses_.begin());
    }
    return guesses_.size() >= kGuessesMax;
  }

  // REQUIRES: !TriesMany(now).
  void Tries(const Fingerprint& password, absl::Duration now) {
    if (guesses_.empty()) forget_at_ = now + kOneGuessForgottenIn;
    if (std::ranges::count(guesses_, Short(password)) == 0) guesses_.push_back(Short(password));
  }

  // Whoever tries many gets one hash in the time that an answer is held. False: not yet.
  bool TakeTurn(absl::Duration now) {
    if (now < next_turn_) return false;
    next_turn_ = now + std::max(hold_, kHoldMin);
    return true;
  }

  // How long to hold the answer back. Once one was held, a yes waits as long as a no would.
  absl::Duration Judged(const Fingerprint& password, bool matches, absl::Duration now) {
    if (now - judged_at_ >= kFailuresKeptFor) EndRow();
    judged_at_ = now;
    if (!matches) failures_ = std::min(failures_ + 1, kHeldFromFailure);
    if (failures_ == kHeldFromFailure) hold_ = std::clamp(2 * hold_, kHoldMin, kHoldMax);
    const absl::Duration hold = hold_;
    if (matches) Passed(password);
    return hold;
  }

  // The other guesses stay: a neighbour's login buys a guesser no new ones.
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

  int failures_ = 0;  // in a row
  absl::Duration hold_;
  absl::Duration judged_at_;
  std::vector<uint64_t> guesses_;  // the oldest first
  absl::Duration forget_at_;
  absl::Duration next_turn_;
};

}  // namespace holdfast::server
