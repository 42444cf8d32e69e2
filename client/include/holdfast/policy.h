// What a service wants done with one prefix of the store: what is served while the store cannot be
// reached, and which data is refused.
//
//   {"/config/edge/", Policy::Latest().Validate(CheckRoutes)}
//   {"/auth/", Policy::FailClosedAfter(absl::Hours(4)).ReducedAfter(absl::Minutes(5))}
//
// A policy is applied at each read, to the age that the data has at that moment; never by a timer.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <limits>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "holdfast/freshness.h"
#include "holdfast/snapshot.h"

namespace holdfast {

// Says whether a set of records may be served in the place of another: OK, or why not.
// `before` is what is served now (empty at first), `after` the whole new set.
// Threads: runs on a thread of the prefix's own, one call at a time; reads go on meanwhile.
// One that crashes takes the process down.
using Validator =
    std::function<absl::Status(const MirrorSnapshot& before, const MirrorSnapshot& after)>;

class Policy {
 public:
  enum class Rule { kFailStatic, kFailClosed, kFailOpen, kNeverStale };

  // --- the rule: exactly one ---
  // The default. It serves the newest data that passes the service's validators and parsers, at any
  // age. It rejects nothing else, except data beyond MaxBytes and a replaced store that lacks many
  // of the keys. Its rule() is kFailStatic.
  static Policy Latest();
  // Like Latest, but with HoldIfDeletes, HoldIfGrows and Probation turned on.
  static Policy FailStatic();
  // Serves data of at most this age, proven at least so well; then reads are FAILED_PRECONDITION.
  // For authentication. The duration is two things at once: how long a revoked user may keep access
  // while the store is away, and how long an outage of the store logins survive.
  // Any change of such a prefix may be a revocation. So it has no probation, and its guards hold
  // no change of the running store unless HoldIfDeletes or HoldIfGrows is called.
  // After a reboot, the age is estimated from the wall clock. Proof::kProven distrusts that clock.
  static Policy FailClosedAfter(absl::Duration max_age, Proof at_least = Proof::kEstimated);
  // Like Latest, but beyond this age it serves `defaults` (key and value are read), of
  // Source::kDefault.
  static Policy FailOpenAfter(absl::Duration max_age, std::vector<Entry> defaults,
                              Proof at_least = Proof::kEstimated);
  // No copy is ever kept or served: for single-use tokens and locks. Only linearizable reads are
  // answered, whatever a read's options say.
  static Policy NeverStale();

  // --- modifiers ---
  // Data older than this, or of no proven age, is of Grade::kReduced: served, and marked.
  Policy& ReducedAfter(absl::Duration age);
  // Largest copy, keys and values (default 1 GiB). A set beyond it is refused as bad data is.
  Policy& MaxBytes(size_t bytes);
  // Where last-known-good copies lie, in place of ClientOptions::disk_dir, and how many.
  Policy& Disk(std::string dir, int keep_generations = 3);
  // Nothing of this prefix is written to disk: a restart during an outage then has no data.
  Policy& MemoryOnly();
  // Added to those given before; all must agree. After `budget` a set counts as refused, and is
  // judged again later. A copy on disk is judged before Client::Open returns, without that limit.
  Policy& Validate(Validator validator, absl::Duration budget = absl::Milliseconds(200));
  // The time that all validators and the parsers of live values have together for one update, in
  // place of their budgets.
  Policy& ValidatorTimeout(absl::Duration timeout);
  // Refuses a set in which more than this share of the keys served now is gone (FailStatic: 0.3; of
  // at least kDeleteGuardFloor keys; for FailStatic, also if all are gone), until it is accepted.
  // 1: never. What leads back to keys that were served lately is a repair, and passes.
  // Keys with a lease may go in any number. If the store was replaced they count too, and 1 means
  // the default.
  Policy& HoldIfDeletes(double fraction);
  // Refuses a set more than so many times as large as any that was served lately (FailStatic: 2;
  // sets above kGrowthGuardFloor bytes), until it is accepted. Infinity: never.
  Policy& HoldIfGrows(double factor);
  // What these two guards hold is accepted by Mirror::MarkAccepted in this process, or for all
  // mirrors by `holdfastctl accept`, `rollback` and `undo`. With this the store has no such say.
  Policy& IgnoreAccept();
  // The mirror never serves a proposed change on trial, but only what the store has committed. That
  // is always so for FailClosedAfter.
  Policy& NoTrials();
  // New data becomes last-known-good once the process has served it for so long (FailStatic: 60 s),
  // or by MarkGood. If the process ends before, the next start begins with what was good before it.
  // It has no effect on FailClosedAfter.
  Policy& Probation(absl::Duration duration);
  // How long Client::Open waits for the store's data (default 5 s).
  Policy& StartupWait(absl::Duration wait);
  // Client::Open uses the disk cache once the cluster has been silent for this long (default
  // kDefaultClusterWait, or StartupWait if that is shorter). With zero, it does not wait.
  Policy& ClusterWait(absl::Duration wait);
  // What is served as long as there is neither data of the store that was accepted nor a copy on
  // disk (of Source::kDefault, whatever the rule says of ages). Key and value are read.
  Policy& Defaults(std::vector<Entry> entries);
  // Who comes first when many return to the store at once: "auth", "config" or "bulk". Default:
  // "auth" for FailClosedAfter, else "config".
  Policy& Class(std::string name);
  // A mirror that the store denies keeps what it has, as in any outage. With this it removes its
  // copies, in memory and on disk, once every member that can be reached has denied it for so long,
  // each by rights proven younger than kFreshWithin. Then the defaults are served, or DATA_LOSS.
  Policy& ForgetWhenDenied(absl::Duration after);

  absl::Status Check() const;  // InvalidArgument for settings that make no sense

  static constexpr size_t kDeleteGuardFloor = 10;               // keys
  static constexpr size_t kGrowthGuardFloor = size_t{4} << 10;  // bytes
  static constexpr absl::Duration kDefaultClusterWait = absl::Milliseconds(900);

  struct ValidatorTerms {
    Validator validator;
    absl::Duration budget;
  };
  Rule rule() const { return rule_; }
  absl::Duration max_age() const { return max_age_; }
  Proof at_least() const { return at_least_; }
  std::optional<absl::Duration> reduced_after() const { return reduced_after_; }
  size_t max_bytes() const { return max_bytes_; }
  const std::optional<std::string>& disk_dir() const { return disk_dir_; }
  int keep_generations() const { return keep_generations_; }
  bool memory_only() const { return memory_only_; }
  const std::vector<ValidatorTerms>& validators() const { return validators_; }
  std::optional<absl::Duration> validator_timeout() const { return validator_timeout_; }
  double hold_if_deletes() const { return hold_if_deletes_; }
  // False: deletions are held only if the store was replaced.
  bool always_guards_deletes() const { return always_guards_deletes_; }
  double hold_if_grows() const { return hold_if_grows_; }
  bool ignore_accept() const { return ignore_accept_; }
  bool no_trials() const { return no_trials_; }
  absl::Duration probation() const { return probation_; }
  // False if the mirror ignores the crashes that other processes have recorded in its disk cache.
  bool quarantines() const { return quarantines_; }
  absl::Duration startup_wait() const { return startup_wait_; }
  absl::Duration cluster_wait() const;
  const std::vector<Entry>& defaults() const { return defaults_; }
  const std::string& class_name() const { return class_name_; }
  std::optional<absl::Duration> forget_when_denied() const { return forget_when_denied_; }

 private:
  Policy() = default;

  Rule rule_ = Rule::kFailStatic;
  absl::Duration max_age_ = absl::InfiniteDuration();
  Proof at_least_ = Proof::kUnknown;
  std::optional<absl::Duration> reduced_after_;
  size_t max_bytes_ = size_t{1} << 30;
  std::optional<std::string> disk_dir_;
  int keep_generations_ = 3;
  bool memory_only_ = false;
  bool ignore_accept_ = false;
  bool no_trials_ = false;
  bool always_guards_deletes_ = false;
  bool quarantines_ = false;
  std::vector<ValidatorTerms> validators_;
  std::optional<absl::Duration> validator_timeout_;
  double hold_if_deletes_ = 0.3;
  double hold_if_grows_ = std::numeric_limits<double>::infinity();
  absl::Duration probation_ = absl::ZeroDuration();
  absl::Duration startup_wait_ = absl::Seconds(5);
  std::vector<Entry> defaults_;
  std::string class_name_ = "config";
  std::optional<absl::Duration> forget_when_denied_;
  std::optional<absl::Duration> cluster_wait_;
};

struct PrefixOptions {
  std::string prefix;  // not empty; no two overlap
  Policy policy = Policy::Latest();
};

}  // namespace holdfast
