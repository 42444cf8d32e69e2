// The state machine of one mirror, which is an in-memory copy of a prefix. It decides which records
// the mirror serves, with what age, and which updates it rejects.
//
//   store --> head --> guards --> validators --> served --> probation --> good
//                         `-----------+--> rejected: the served version stays, and its age grows
//
// The head has everything that the store has sent. Guards are built-in checks against mass
// deletions and sudden growth, and validators are the service's own checks. New data is in
// probation until the process has survived serving it for a while.
//
// A rejected update is not dropped. Events keep changing the head, and each new head is compared as
// a whole with the served version. A correction therefore also delivers all changes that were
// waiting.
//
// Two things can replace some of the store's values: an override, which is an operator's file, and
// a trial, in which the mirror serves the uncommitted change of a staged rollout.
//
// The core has no thread, clock or file, and calls no code of the service. An event is a method
// call, and its results are effects (effects.h), which MirrorImpl, the shell, carries out. Each
// part of the state has its own class, and only this class connects them. docs/internals/mirror.md
// lists the invariants. The class is not thread-safe.
//
// The store is the cluster that the data comes from. A history is one sequence of its revisions,
// which ends when it is replaced or rolled back. A load is the response with which a member begins
// to feed the mirror, and a check-in is the mirror's report to the cluster about rollouts. The
// agent is a local proxy that serves its own mirrors to other programs.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "base/clock.h"
#include "client/core/cache_progress.h"
#include "client/core/change_guards.h"
#include "client/core/effects.h"
#include "client/core/freshness_proofs.h"
#include "client/core/override_ends.h"
#include "client/core/overrides.h"
#include "client/core/probation.h"
#include "client/core/quarantine.h"
#include "client/core/rejection.h"
#include "client/core/rollout_participant.h"
#include "client/core/service_health.h"
#include "client/core/validation.h"
#include "client/core/versions.h"
#include "client/core/withdrawal.h"
#include "holdfast/policy.h"

namespace holdfast::internal {

// A trial that no member renews ends after this time (Rollout S7).
inline constexpr absl::Duration kTrialLeaseMax = absl::Seconds(60);

// A service that starts with a disk cache has this long after Client::Open to add its parsers.
inline constexpr absl::Duration kLiveGrace = absl::Seconds(1);

class MirrorCore {
 public:
  struct Options {
    std::string_view prefix;  // The prefix, the policy and `store` must outlive the core.
    const Policy* policy = nullptr;
    // The in-memory container in which the core builds its versions.
    VersionStore* store = nullptr;
    uint64_t id = 0;  // Identifies this mirror in rollouts.
    // The fraction by which this machine's clock may run slow.
    double max_clock_slow = base::kDefaultMaxClockSlow;
    bool serves_other_programs = false;  // True for an agent's mirror.
    // True if a deletion must stay in effect even after a crash or a rejection.
    bool keeps_deletions = false;
    // True if the changes, and the deletions behind a rejected update, are logged before
    // they take effect.
    bool logs_deletions = false;
    // True if an update that a validator has rejected is validated again after a growing pause.
    bool repeats_validation = false;
    // True if the data is kept as files, and ReportHealth has the results of their reloads.
    bool keeps_files = false;
    bool is_neutral = false;  // True if it has no guard even against a replaced store.
  };

  // The clocks and other inputs from outside the core. The shell sets them before each event.
  struct Environment {
    absl::Duration now = {};       // Measures waits.
    base::ClockSample clock = {};  // Measures ages.
    // True while a validator is running, even after its timeout. No other validation begins then.
    bool validator_is_busy = false;
    // The time of the service's last heartbeat, if it sends any. The time after it does not count
    // as evidence that the data is good.
    absl::Duration heartbeat = absl::InfiniteDuration();
    bool misses_heartbeat = false;  // True if the service's next heartbeat is overdue.
  };

  struct Counts {
    uint64_t updates = 0;     // Changes of the served content.
    uint64_t rejections = 0;  // Rejected revisions.
    uint64_t loads = 0;       // Loads that sent all records.
    uint64_t resumes = 0;     // Loads that did not have to send them.
  };

  // The content of a file for the disk cache. Pass `build`, the number of its version, to
  // OnWritten.
  struct CacheFile {
    uint64_t build = 0;
    CacheUpdate update;
    Override ended_override = {};  // The part of the operator's file that these records have ended.
  };

  explicit MirrorCore(const Options& options);
  MirrorCore(const MirrorCore&) = delete;
  MirrorCore& operator=(const MirrorCore&) = delete;

  void SetEnvironment(const Environment& environment) { env_ = environment; }
  // Removes and returns the oldest effect, or nullopt if there is none. Further events may occur
  // between two calls.
  std::optional<Effect> TakeEffect();
  bool has_effects() const { return !effects_.empty(); }
  // Returns the cache file to write, if any. REQUIRES: all effects were carried out.
  std::optional<CacheFile> TakeCacheFile();
  // Aborts the process if the parts of the state contradict each other.
  void CheckInvariants() const;

  // These methods start the mirror from its disk cache. The shell validates each cache file itself.

  // Call UseCache first, with the overrides that are stored in the cache directory: the operator's
  // file, and the last override that the agent has sent.
  void UseCache(Override own_file, const v1::LoadHead::Override& of_agent);
  // Adds the records of crashed processes. `wall` is the present time by the wall clock.
  void NoteCrashes(const std::vector<DeadTrial>& crashes, absl::Time wall);
  void InheritOverride(const MirrorCore& parent) { overrides_.SetOwn(parent.overrides_.own()); }
  // Returns the keys of the served data that a rejected update has revoked.
  Withdrawals DescribeWithdrawals() const;
  int CrashesOn(const Loaded& file) const { return quarantine_.CrashesOn(file, env_.now); }
  // Keeps the newest of the files that the start skips because of a quarantine.
  void NoteSkippedCacheFile(const Loaded& file);
  // Makes `records`, which were the entries of the cache file `copy`, the head and the served
  // version, but does not publish them. Empty arguments clear both.
  void TryCacheFile(const Loaded& copy, RecordBatch records);
  // Applies the override to the head. Returns false if there is none.
  bool TryOverride();
  // Makes the head the served version, without checking or publishing it.
  void ServeHead();
  // Starts serving `copy`, the cache file last passed to TryCacheFile. `bare` is its data without
  // the override, which is head() before TryOverride.
  void StartWithCacheFile(const Loaded& copy, const Version& bare);
  // Starts without a cache file, with only the override and the policy's default values.
  void StartWithOverride() { Publish(); }

  // The rest of the start, in core_start.cc.

  // Begins the grace period, in which the cached data remains available for the service's parsers.
  // In a forked child, that may be its parent's data.
  void Begin() { startup_.is_in_grace = has_records() && served().revision > 0; }
  // Call this when Client::Open returns.
  void NoteOpened() { startup_.grace_until = env_.now + kLiveGrace; }
  void EndGracePeriod();
  // Reports that the head has all that the cluster can give now. HasStarted becomes true once that
  // is served or rejected.
  void NoteCaughtUp();
  bool HasStarted() const;
  // Returns false while the service's parsers may still need the cached data.
  bool CanTryAtStart() const { return !startup_.cached.has_value() && WhyNoTrial().empty(); }
  // Returns another record for a key whose served one is missing or invalid: that of the cached
  // data, or of an update that a guard or a quarantine holds. There is none after the grace period.
  struct Alternative {
    Entry entry;
    bool is_held = false;
  };
  std::optional<Alternative> AlternativeFor(std::string_view key) const;
  // Serves the cached data again because of this key, if possible. Call OnNewParser afterwards.
  void ReturnToCache(std::string_view key);

  // Returns the served records with `record` put into them, for the shell to validate.
  MirrorSnapshot ServedWith(const Entry& record) {
    Build();
    return versions_.BuildServedWith(record);
  }

  // These take a value out of the served override, after a new parser has rejected it. They are in
  // core_overrides.cc. The head keeps the whole override, so it is rejected as it would have been
  // if the parser had come first.

  struct Uncovered {
    Version served;
    std::optional<Version> cached;  // The data that the grace period keeps, if any.
  };
  // Returns the data with the store's own record of `key`, or nullopt if that is served already.
  std::optional<Uncovered> WithoutOverrideOf(std::string_view key);
  // Serves the last result of WithoutOverrideOf, which the shell has validated. No other event may
  // come in between. Call OnNewParser afterwards.
  void ServeUncovered(const Uncovered& data);

  // Events from the connection to the cluster.

  // Receives the override of the agent that feeds this mirror. It precedes the records of a load,
  // and takes effect with them.
  void OnAgentOverride(const v1::LoadHead::Override& received);
  // Replaces the head with all records of a load, and calls Review. `load` is the load's header,
  // with its revision and history.
  void OnSnapshot(const v1::LoadHead& load, RecordBatch records);
  // Handles a load that found the head's records still current at the revision of `load`.
  void OnUnchanged(const v1::LoadHead& load);
  // Rejects a load that exceeded the policy's max_bytes after `bytes` were received.
  void OnTooLarge(const v1::LoadHead& load, size_t bytes);
  // Handles a load after which watch events continue from the head's revision.
  void NoteResumed(const v1::LoadHead& load);
  // Reports that the cluster cannot feed the mirror now. If it never has, the skipped cache file
  // becomes the head, and is served when its quarantine ends. REQUIRES: no load is in progress.
  void OnClusterUnavailable();
  // Applies the watch events of whole revisions. They produce no effects before the next Review.
  void Apply(const etcdserverpb::WatchResponse& response);
  // Makes head() include everything that was applied. It produces no effects.
  void Build();
  // Accepts, rejects or begins to validate the head, unless it was examined already or must wait.
  void Review();
  // Reports that everything up to `revision` has been applied. `claim` bounds the age of that
  // revision, and `epoch` identifies the Raft term in which it was written (Freshness W2).
  void OnFreshnessProof(uint64_t revision, uint64_t epoch, Claim claim);
  // Receives the changes that an operator has approved, which the guards then let pass.
  void OnApprovals(const v1::ReportResponse& response);
  // Begins, renews or ends a trial. `sent_at` is when the check-in was sent, by Environment::now.
  // `is_starting` says that Client::Open is waiting for the response.
  void OnCheckInResponse(const v1::CheckInResponse& response, absl::Duration sent_at,
                         bool is_starting = false);
  // Deletes the data, for Policy::ForgetWhenDenied. Call it again at each further denial, because
  // it does nothing during a validation, and removing the files may fail.
  void Forget();
  // Call this periodically. It ends probations and trials, and retries rejected updates and writes.
  void Tick();

  // Events from the service.

  // Call OnVerdict exactly once for each effect::Validate, with OK if the records have passed.
  void OnVerdict(const absl::Status& status);
  // Reports that a live value (a key that is kept parsed) was registered whose parser has not seen
  // the head.
  void OnNewParser();
  // Reports that a new parser rejects the served version, so that no later change is taken for the
  // cause of the rejection. It produces no effects.
  void NoteServedIsInvalid() { served_is_invalid_ = true; }
  // Ends the probation of the served version, if it has reached `revision`.
  void MarkGood(uint64_t revision);
  // Lets changes up to `revision` pass the guards, and any rejection that is due to a crash.
  // Validators still apply.
  void MarkAccepted(uint64_t revision);
  // Reports that the served data harms the service. It fails a trial that is being served.
  // Otherwise the next check-in reports it, and the probation of the data begins again.
  void MarkBad(std::string_view why);
  // Reports whether the service works. A failure fails a trial, or is reported likewise.
  void ReportHealth(const absl::Status& health);
  // Reports that a live value cannot be opened with the trial's change of `key`. Returns true if
  // that has ended the trial.
  bool RejectTrial(std::string_view key, const absl::Status& why);
  // Reports how many keys of the trial's change the service has not used yet.
  void NoteTrialUse(size_t unused_keys);
  // With `keeps_files`, reports that the reload of the served trial has ended.
  void NoteTrialLoaded();
  // Accounts calls this to take every change of the mirror's own store. It ends probation
  // permanently, because that reader survives any data, and going back could restore revoked
  // permissions.
  void Adopt();
  // Ends the current trial, and declines all further ones.
  void EndTrialsPermanently();

  // Events from the disk.

  // OnOwnOverride receives the changed override file of the cache directory.
  void OnOwnOverride(Override file);
  // Receives an age for the cache file's data. It has no effect unless AwaitsEstimatedAge().
  void OnEstimatedAge(const Claim& claim);
  // Stops counting a cache file of an earlier revision as the served version, although it has the
  // same records.
  void OutdateEarlierCacheFile() {
    if (cache_.revision() < served().revision && !cache_.WasLoaded(served())) cache_.NoteOutdated();
  }
  // Makes the next TakeCacheFile return the served version, if it may be cached and is not yet.
  void RequestCacheFile() {
    EndGracePeriod();
    cache_.RequestWrite();
  }
  // These report the outcome of writing a CacheFile. OnWriteFailed also covers a failed removal.
  void OnWritten(uint64_t build, uint64_t revision);
  void OnWriteFailed();
  // Handles a cache that another process has set back, by writing the served version again.
  void OnCacheNeedsRepair();

  // Queries.

  const Version& head() const { return versions_.head(); }
  const Version& served() const { return versions_.served(); }
  // Returns true if the mirror serves data from the store or the disk cache.
  bool has_records() const { return state_ == State::kServing; }
  bool is_validating() const { return !validation_.is_idle(); }
  const Rejection& rejection() const { return rejection_; }
  const Counts& counts() const { return counts_; }
  // Returns the id of the last override from the agent, or 0 if there is none.
  uint64_t override_of_agent() const { return overrides_.id_of_agent(); }
  // Returns a counter that changes whenever there is something new to report in a check-in.
  uint64_t rollout_change_count() const {
    return rollouts_.change_count() + rejection_.change_count() + (startup_.is_in_grace ? 0 : 1);
  }
  // Returns true if the data is from the disk cache and its age is still unknown.
  bool AwaitsEstimatedAge() const { return proofs_.AwaitsEstimate(); }
  // Returns true if the head is rejected, and an approval would let it pass (Changes K1).
  bool AwaitsApproval() const {
    return rejection_.cause().EndsByApproval() && guards_.UsesApprovals();
  }
  // Returns true if the mirror must never go back, because older records could restore a revoked
  // permission.
  bool KeepsRevocations() const { return FailsClosed() || guards_.is_adopted(); }
  bool is_neutral() const { return options_.is_neutral; }
  // Fills in this mirror's part of a check-in: its revision, its trial and any rejection.
  void FillCheckIn(v1::MirrorCheckIn* out) const;

 private:
  enum class State { kEmpty, kServing, kForgotten };
  struct Startup {
    std::optional<uint64_t> revision;  // The head's revision at NoteCaughtUp.
    absl::Duration approvals_due;      // Until then, an approval may still end a rejection.
    bool is_in_grace = false;
    absl::Duration grace_until = absl::InfiniteDuration();
    std::optional<Version> cached;  // Set if an update has replaced it in the grace period.
    Claim cached_claim;
    std::optional<Version> abandoned;  // That update, after the return to the cached data.
  };

  const Policy& policy() const { return *options_.policy; }
  bool FailsClosed() const { return policy().rule() == Policy::Rule::kFailClosed; }
  bool KeepsDeletions() const { return FailsClosed() || options_.keeps_deletions; }
  // Returns true if the mirror stops serving the keys that a rejected update has changed. The
  // reader of an adopted mirror decides that for itself.
  bool WithdrawsKeys() const { return KeepsDeletions() && !guards_.is_adopted() && has_records(); }
  bool TracksDeletions() const { return options_.serves_other_programs && !guards_.is_adopted(); }
  bool LogsChanges() const {
    return KeepsRevocations() || KeepsDeletions() || options_.logs_deletions;
  }
  bool LogsEnforcedKeys() const { return !TracksDeletions() || options_.logs_deletions; }
  bool SkipsProbation() const {
    return FailsClosed() || policy().probation() == absl::ZeroDuration();
  }
  bool HasOverride() const { return head().layer != nullptr || served().layer != nullptr; }
  absl::Duration AliveAt() const { return std::min(env_.now, env_.heartbeat); }
  bool IsTestingFix() const { return rollouts_.trial() != nullptr && rollouts_.trial()->tests_fix; }
  StorePosition Seen() const {
    return {head().store.incarnation, std::max(head().revision, guards_.newest_approval())};
  }
  const Version* CachedAlternative() const;
  template <class E>
  void Emit(E&& effect) {
    effects_.emplace_back(std::forward<E>(effect));
  }

  // Updates, in mirror_core.cc.
  bool UpdatePosition(const v1::LoadHead& load);
  void LeaveServedHistory();
  void ConfirmServed();
  bool MustWait() const;
  std::optional<RejectionCause> CheckHead(bool is_approved) const;
  void BeginValidation(bool is_same);
  void Accept(const Version& version);
  void RememberReplaced();
  void ExamineAgain();
  void Reject(const Version& version, const RejectionCause& cause);
  void Reject(uint64_t revision, const RejectionCause& cause);
  void EndRejection();
  void EndWithdrawals(const Version& next);
  void Publish(effect::LiveSource live_source = effect::LiveSource::kUnchanged);
  void EmitRejectedRecords();
  void ApplyOverride(const Override& file);
  // Returns the keys of an override that waits behind a rejected update of a fail-closed prefix.
  std::shared_ptr<const WithdrawnKeys> BlockedOverride() const;
  void DropRecords();

  // Trials and the service's failures, in core_trials.cc. None of these reviews the head
  // afterwards.
  std::string WhyNoTrial() const;  // Empty if it can begin a trial, or can test a fix.
  void BeginTrial(const v1::CheckInResponse::Offer& offer, absl::Duration until);
  void ApplyTrial(std::shared_ptr<const ProposedChange> change);
  bool ServesCurrentTrial() const;
  void ServeFix();
  void NoteTrialServed();
  void ReviewTrial();
  void RemoveTrialFromHead(const absl::Status& why);  // Removes the trial from the head.
  void EndTrial(const absl::Status& why = {});        // Removes it from the served version too.
  // Returns true if the trial is to blame for rejecting `version`.
  bool BlameTrial(const Version& version, const absl::Status& why);
  // Reports a pending failure of the service in the next check-in.
  void ReportFailure();
  // Blames a failure of the service on the trial. Returns false if no trial is being served.
  bool FailTrial(std::string_view why);
  void PublishOlder(const MirrorSnapshot& before);

  // Probation and the disk cache, in core_cache.cc.
  void RecordProbation();
  void RemoveCrashRecords(std::vector<std::string> paths);
  void EndProbation();
  void OnGood(uint64_t revision);
  void LogServed();
  void LogAndSyncServed();
  CacheUpdate UpdateForCache();
  void EnforceChanges();
  void EnforceDeletions();
  void Enforce(uint64_t revision, std::vector<std::string> keys);
  bool MayCacheServed() const { return has_cache_ && has_records(); }
  bool ServesGoodRecords() const;
  GenerationInfo DescribeServed() const;
  void RecordFreshnessProof();

  const Options options_;
  Environment env_;
  std::deque<Effect> effects_;
  State state_ = State::kEmpty;
  bool has_cache_ = false;
  bool served_is_invalid_ = false;
  Counts counts_;

  Versions versions_;
  FreshnessProofs proofs_;
  ChangeGuards guards_;
  Validation validation_;
  Rejection rejection_;
  Withdrawal withdrawal_;
  // The keys whose rejected changes the adopter has acted on, in this process or an earlier one.
  // They are withdrawn whenever `rejected_records_` lacks those changes. In an agent's mirror
  // without an adopter, they are the served keys that the store has deleted (Agent R10).
  Withdrawal enforced_;
  RejectedRecords rejected_records_;
  Overrides overrides_;
  OverrideEnds override_ends_;
  Probation probation_;
  Quarantine quarantine_;
  std::optional<Loaded> skipped_file_;  // Until it or the cluster's data has become the head.
  RolloutParticipant rollouts_;
  ServiceHealth health_;
  uint64_t first_revision_ = 0;   // The store's revision when this process first reached it.
  uint64_t cached_revision_ = 0;  // The revision of the cached data that it started from.
  CacheProgress cache_;
  Startup startup_;
};

}  // namespace holdfast::internal
