// Tracks the freshness proofs of a mirror's versions (Freshness 1 and W4). A freshness proof, of
// type Claim, bounds the age of the data: it was at most `extra` old at the local clock reading
// `at`. A proof stays true while the data moves forward in its history, but says nothing about
// older data or another history.
//
// There is one proof each for the head (the newest data received), the candidate (the version that
// is being validated) and the served version.
//
// A mirror is a client's in-memory copy of a prefix. A history is one sequence of revisions, which
// ends when the store is replaced or rolled back. A version's build number grows with each version
// that the mirror builds. The class is not thread-safe.
#pragma once

#include <cstdint>
#include <optional>
#include <utility>

#include "absl/time/time.h"
#include "base/clock.h"
#include "client/common/claim.h"
#include "holdfast/policy.h"

namespace holdfast::internal {

// Returns true if the policy serves data with this proof and this age. `proof` says how reliable
// the age is: proven, estimated or unknown.
inline bool IsYoungEnough(const Policy& policy, Proof proof, absl::Duration age) {
  const bool has_limit =
      policy.rule() == Policy::Rule::kFailClosed || policy.rule() == Policy::Rule::kFailOpen;
  return !has_limit || (proof <= policy.at_least() && age <= policy.max_age());
}

class FreshnessProofs {
 public:
  // `max_clock_slow` is the fraction by which this machine's clock may run slow, such as 0.002.
  explicit FreshnessProofs(double max_clock_slow) : max_clock_slow_(max_clock_slow) {}

  const Claim& served() const { return served_; }
  // Returns an upper bound on the age at `now`, which is infinite if the claim has none.
  absl::Duration AgeOf(const Claim& claim, const base::ClockSample& now) const {
    if (claim.extra == absl::InfiniteDuration()) return claim.extra;
    return claim.extra + base::Elapsed(claim.at, now, max_clock_slow_);
  }

  // Stores a proof that has arrived for the head with this build number.
  void SetForHead(const Claim& claim, uint64_t head_build) {
    head_ = claim;
    head_build_ = head_build;
  }
  // Saves the head's proof when its validation begins, because newer heads may arrive with their
  // own proofs before the verdict.
  void KeepForCandidate() { candidate_ = head_; }
  // Returns the newest proof that is true of the candidate with this build number, or nullopt if
  // there is none.
  const std::optional<Claim>& OfCandidate(uint64_t build) const {
    return head_.has_value() && head_build_ <= build ? head_ : candidate_;
  }
  // Call this when the head was built again with the same records.
  void RenumberHead(uint64_t old_build, uint64_t new_build) {
    if (head_build_ == old_build) head_build_ = new_build;
  }
  // Call this when the head has moved to another history.
  void ForgetHead() { head_.reset(); }

  // Keeps the better of the two proofs. A newer one can be worse: for example, a member that has
  // just started reports no age.
  void ImproveServed(const Claim& claim, const base::ClockSample& now) {
    const bool is_better = claim.proof != served_.proof ? claim.proof < served_.proof
                                                        : AgeOf(claim, now) <= AgeOf(served_, now);
    if (is_better) served_ = claim;
  }
  // Call this when the served version has moved to another history.
  void ForgetServed() {
    served_ = Claim();
    is_from_disk_ = false;
  }
  // Replaces the served version's proof with one from the disk cache.
  void SetFromDisk(const Claim& claim) {
    served_ = claim;
    is_from_disk_ = true;
  }
  // Returns true if the data is from the disk cache and its age is still unknown. After a reboot,
  // the wall clock may be synchronized only after the process has started.
  bool AwaitsEstimate() const { return is_from_disk_ && served_.proof == Proof::kUnknown; }

 private:
  const double max_clock_slow_;
  Claim served_;
  bool is_from_disk_ = false;
  std::optional<Claim> head_;
  uint64_t head_build_ = 0;  // The build number of the head for which `head_` arrived.
  std::optional<Claim> candidate_;
};

}  // namespace holdfast::internal
