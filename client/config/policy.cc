#include "holdfast/policy.h"

#include <algorithm>
#include <utility>

namespace holdfast {

Policy Policy::Latest() { return Policy(); }

Policy Policy::FailStatic() {
  Policy policy;
  return policy.HoldIfDeletes(policy.hold_if_deletes_).HoldIfGrows(2).Probation(absl::Seconds(60));
}

Policy Policy::FailClosedAfter(absl::Duration max_age, Proof at_least) {
  Policy policy;
  policy.rule_ = Rule::kFailClosed;
  policy.max_age_ = max_age;
  policy.at_least_ = at_least;
  policy.class_name_ = "auth";
  return policy;
}

Policy Policy::FailOpenAfter(absl::Duration max_age, std::vector<Entry> defaults, Proof at_least) {
  Policy policy;
  policy.rule_ = Rule::kFailOpen;
  policy.max_age_ = max_age;
  policy.at_least_ = at_least;
  policy.defaults_ = std::move(defaults);
  return policy;
}

Policy Policy::NeverStale() {
  Policy policy;
  policy.rule_ = Rule::kNeverStale;
  policy.memory_only_ = true;
  return policy;
}

Policy& Policy::ReducedAfter(absl::Duration age) {
  reduced_after_ = age;
  return *this;
}

Policy& Policy::MaxBytes(size_t bytes) {
  max_bytes_ = bytes;
  return *this;
}

Policy& Policy::Disk(std::string dir, int keep_generations) {
  disk_dir_ = std::move(dir);
  keep_generations_ = keep_generations;
  memory_only_ = false;
  return *this;
}

Policy& Policy::MemoryOnly() {
  memory_only_ = true;
  return *this;
}

Policy& Policy::Validate(Validator validator, absl::Duration budget) {
  validators_.push_back({std::move(validator), budget});
  return *this;
}

Policy& Policy::ValidatorTimeout(absl::Duration timeout) {
  validator_timeout_ = timeout;
  return *this;
}

Policy& Policy::HoldIfDeletes(double fraction) {
  hold_if_deletes_ = fraction;
  always_guards_deletes_ = true;
  return *this;
}

Policy& Policy::HoldIfGrows(double factor) {
  hold_if_grows_ = factor;
  return *this;
}

Policy& Policy::IgnoreAccept() {
  ignore_accept_ = true;
  return *this;
}

Policy& Policy::NoTrials() {
  no_trials_ = true;
  return *this;
}

Policy& Policy::Probation(absl::Duration duration) {
  probation_ = duration;
  if (duration > absl::ZeroDuration()) quarantines_ = true;
  return *this;
}

Policy& Policy::StartupWait(absl::Duration wait) {
  startup_wait_ = wait;
  return *this;
}

Policy& Policy::ClusterWait(absl::Duration wait) {
  cluster_wait_ = wait;
  return *this;
}

absl::Duration Policy::cluster_wait() const {
  return cluster_wait_.value_or(std::min(kDefaultClusterWait, startup_wait_));
}

Policy& Policy::Defaults(std::vector<Entry> entries) {
  defaults_ = std::move(entries);
  return *this;
}

Policy& Policy::Class(std::string name) {
  class_name_ = std::move(name);
  return *this;
}

Policy& Policy::ForgetWhenDenied(absl::Duration after) {
  forget_when_denied_ = after;
  return *this;
}

absl::Status Policy::Check() const {
  const auto invalid = [](const char* what) { return absl::InvalidArgumentError(what); };
  if (rule_ == Rule::kFailClosed || rule_ == Rule::kFailOpen) {
    if (max_age_ <= absl::ZeroDuration() || max_age_ == absl::InfiniteDuration()) {
      return invalid("max_age of a fail-closed or fail-open policy must be positive and finite");
    }
    if (at_least_ == Proof::kUnknown)
      return invalid("at_least must be proven or estimated: an unknown age cannot meet a bound");
    if (reduced_after_.has_value() && *reduced_after_ >= max_age_) {
      return invalid("reduced_after must be less than max_age");
    }
  }
  if (rule_ == Rule::kFailOpen && defaults_.empty()) {
    return invalid("a fail-open policy needs defaults to serve");
  }
  if (reduced_after_.has_value() && *reduced_after_ <= absl::ZeroDuration()) {
    return invalid("reduced_after must be positive");
  }
  if (max_bytes_ == 0) return invalid("max_bytes must be positive");
  if (keep_generations_ < 2)
    return invalid(
        "keep_generations must be at least 2, so that there is a cache file to fall back to");
  if (disk_dir_.has_value() && disk_dir_->empty()) return invalid("disk_dir must not be empty");
  for (const ValidatorTerms& one : validators_) {
    if (one.validator == nullptr) return invalid("Validate was given no function");
    if (one.budget <= absl::ZeroDuration()) return invalid("a validator's budget must be positive");
  }
  if (validator_timeout_.has_value() && *validator_timeout_ <= absl::ZeroDuration())
    return invalid("validator_timeout must be positive");
  if (!(hold_if_deletes_ >= 0 && hold_if_deletes_ <= 1)) {
    return invalid("hold_if_deletes must be a fraction from 0 to 1");
  }
  if (!(hold_if_grows_ >= 1)) return invalid("hold_if_grows must be a factor of at least 1");
  if (probation_ < absl::ZeroDuration()) return invalid("probation must not be negative");
  if (startup_wait_ < absl::ZeroDuration()) return invalid("startup_wait must not be negative");
  if (cluster_wait() < absl::ZeroDuration()) return invalid("cluster_wait must not be negative");
  if (forget_when_denied_.has_value() && *forget_when_denied_ <= absl::ZeroDuration()) {
    return invalid("forget_when_denied must be positive");
  }
  if (class_name_ != "auth" && class_name_ != "config" && class_name_ != "bulk") {
    return invalid("class must be auth, config or bulk");
  }
  return absl::OkStatus();
}

}  // namespace holdfast
