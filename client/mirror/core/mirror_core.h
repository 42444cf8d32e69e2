// The decisions of one mirror: which records it serves, with what age, and what it holds back.
//
//   store ──► head ──► guards ──► validators ──► served ──► probation ──► good
//                         └───────────┴─► rejected: the served version stays, and its age grows
//
// A rejected update is not dropped. Events go on changing the head, and each new head is compared
// as a whole with the served version. A correction therefore brings along everything behind it.
//
// The core has no thread, clock or file, and calls no code of the service. An event is a method
// call, and its results are effects (effects.h), which MirrorImpl carries out. Each part of the
// state has its own class, and only this class connects them. The invariants are listed in
// docs/internals/mirror.md.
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
#include "client/mirror/core/cache_progress.h"
#include "client/mirror/core/change_guards.h"
#include "client/mirror/core/claims.h"
#include "client/mirror/core/effects.h"
#include "client/mirror/core/overrides.h"
#include "client/mirror/core/rejection.h"
#include "client/mirror/core/service_health.h"
#include "client/mirror/core/validation.h"
#include "client/mirror/core/versions.h"
#include "client/mirror/core/withdrawal.h"
#include "client/mirror/probation.h"
#include "client/mirror/quarantine.h"
#include "client/mirror/rollout_part.h"
#include "holdfast/policy.h"

namespace holdfast::internal {

// While an update is rejected, old versions stay in memory with the served one. Beyond this size,
// and that of the served records, they are freed.
inline constexpr size_t kRetiredBytesMax = size_t{64} << 20;
// Rollout S7: a trial that no member renews ends after this time.
inline constexpr absl::Duration kTrialLeaseMax = absl::Seconds(60);

class MirrorCore {
 public:
  struct Options {
    std::string_view prefix;  // The prefix, the policy and the store outlive the core.
    const Policy* policy = nullptr;
    VersionStore* store = nullptr;
    uint64_t id = 0;  // Identifies this mirror in rollouts.
    double max_clock_slow = base::kDefaultMaxClockSlow;
    bool serves_other_programs = false;  // It is an agent's.
    bool keeps_deletions = false;        // As MirrorTap::KeepsDeletions.
    bool repeats_validation = false;     // As MirrorTap::RepeatsValidation.
  };

  // What the core knows of the world around it. It is set before each event.
  struct Moment {
    absl::Duration now = {};       // For waits.
    base::ClockSample clock = {};  // For ages.
    bool validator_is_busy = false;
    // The service's last heartbeat, if it gives any. Later time proves nothing about the data.
    absl::Duration heartbeat = absl::InfiniteDuration();
    bool misses_heartbeat = false;
  };

  struct Counts {
    uint64_t updates = 0;
    uint64_t rejections = 0;
    uint64_t loads = 0;
    uint64_t resumes = 0;
  };

  struct CacheFile {
    uint64_t build = 0;
    StoreRecords records;
    GenerationInfo info;
    bool in_probation = false;
  };

  explicit MirrorCore(const Options& options);
  MirrorCore(const MirrorCore&) = delete;
  MirrorCore& operator=(const MirrorCore&) = delete;

  void SetMoment(const Moment& moment) { moment_ = moment; }
  // The oldest effect that has not been taken. Further events may come between two calls.
  std::optional<Effect> TakeEffect();
  bool has_effects() const { return !effects_.empty(); }
  // The file to write, if any. REQUIRES: all effects were carried out.
  std::optional<CacheFile> TakeCacheFile();
  // Stops the process if the parts contradict each other.
  void CheckInvariants() const;

  // The start from the disk cache. The shell validates the head of each copy itself.

  void UseCache(Override own_file, const v1::LoadHead::Override& of_agent);
  void NoteCrashedRollout(const RolloutMark& mark) { rollouts_.NoteCrash(mark); }
  // The copy becomes the head and the served version, but is not published.
  void TryCopy(const Loaded& copy);
  // Lays the override over the head. Returns false if there is none.
  bool TryOverride();
  void ServeHead();
  // `bare` is the copy without the override.
  void StartWithCopy(const Loaded& copy, const Version& bare);
  void StartWithOverride() { Publish(); }

  // Events of the connection.

  void Begin();
  void NoteOpened() { validation_.NoteOpened(moment_.now); }
  void EndGrace();
  // Precedes the records of a load, and takes effect with them.
  void TakeOverrideOfAgent(const v1::LoadHead::Override& told);
  void TakeSnapshot(const v1::LoadHead& load, std::vector<v1::LoadResponse> parts);
  void TakeUnchanged(const v1::LoadHead& load);
  void TakeTooLarge(const v1::LoadHead& load, size_t bytes);
  void NoteResumed(const v1::LoadHead& load);
  // Events of whole revisions. They have no effect before the next Review.
  void Apply(const etcdserverpb::WatchResponse& response);
  // Makes head() show everything that was applied. It has no effect.
  void Build();
  // Accepts, rejects or begins to validate the head, if that is due.
  void Review();
  // Freshness W2: everything up to `revision` has been applied. `claim` and `epoch` describe that.
  void TakeClaim(uint64_t revision, uint64_t epoch, Claim claim);
  void TakeApprovals(const v1::ReportResponse& response);
  void TakeCheckIn(const v1::CheckInResponse& response, absl::Duration sent_at);
  // Policy::ForgetWhenDenied. This does nothing during a validation, and the disk may fail, so it
  // is to be called at each further denial.
  void Forget();
  void Tick();

  // Events of the service.

  void OnVerdict(const absl::Status& status);
  // A live value was registered, and its parser has not seen the head.
  void OnNewParser();
  void MarkGood(uint64_t revision);
  void MarkAccepted(uint64_t revision);
  void MarkBad(std::string_view why);
  void ReportHealth(const absl::Status& health);
  void NoteTrialUse(size_t unused_keys);
  // The reader survives any data, and going back would restore rights, so probation ends for good.
  void Adopt(Guard rule);
  void EndTrialsForGood();

  // Events of the disk.

  void TakeOwnOverride(Override file);
  void TakeEstimatedAge(const Claim& claim);
  void WantCacheFile() { cache_.WantWrite(); }
  void OnWritten(uint64_t build, uint64_t revision);
  void OnWriteFailed();
  void OnWithdrawalUnrecorded() { withdrawal_.NoteUnrecorded(); }

  // Queries.

  const Version& head() const { return versions_.head(); }
  const Version& served() const { return versions_.served(); }
  bool has_records() const { return state_ == State::kServing; }
  bool is_validating() const { return !validation_.is_idle(); }
  const Rejection& rejection() const { return rejection_; }
  const Counts& counts() const { return counts_; }
  uint64_t override_of_agent() const { return overrides_.id_of_agent(); }
  uint64_t rollout_news() const { return rollouts_.news() + rejection_.news(); }
  bool AwaitsEstimatedAge() const { return claims_.AwaitsEstimate(); }
  // Changes K1: a guard holds the head back, and an approval would let it through.
  bool AwaitsApproval() const {
    return rejection_.hold().EndsByApproval() && guards_.HeedsApprovals();
  }
  // Going back to older records could restore a right.
  bool KeepsRevocations() const { return FailsClosed() || guards_.is_adopted(); }
  void FillCheckIn(v1::MirrorCheckIn* out) const;

 private:
  enum class State { kEmpty, kServing, kForgotten };

  const Policy& policy() const { return *options_.policy; }
  bool FailsClosed() const { return policy().rule() == Policy::Rule::kFailClosed; }
  bool KeepsDeletions() const { return FailsClosed() || options_.keeps_deletions; }
  // An adopted mirror's reader decides for itself what counts of a rejected update.
  bool WithdrawsKeys() const { return KeepsDeletions() && !guards_.is_adopted() && has_records(); }
  bool SkipsProbation() const {
    return FailsClosed() || policy().probation() == absl::ZeroDuration();
  }
  bool HasOverride() const { return head().layer != nullptr || served().layer != nullptr; }
  absl::Duration AliveAt() const { return std::min(moment_.now, moment_.heartbeat); }
  bool IsTryingRepair() const {
    return rollouts_.trial() != nullptr && rollouts_.trial()->is_repair;
  }
  template <class E>
  void Emit(E&& effect) {
    effects_.emplace_back(std::forward<E>(effect));
  }

  // Updates: mirror_core.cc.
  bool TakeOrigin(const v1::LoadHead& load);
  void ConfirmServed();
  bool MustWait() const;
  std::optional<Hold> CheckHead(bool is_approved) const;
  void BeginValidation(bool is_same);
  void Accept(const Version& version);
  void RememberReplaced(const Version& next);
  void ExamineAgain();
  void Reject(const Version& version, const Hold& hold);
  void Reject(uint64_t revision, const Hold& hold);
  void EndRejection();
  void Publish(effect::LiveSource lives = effect::LiveSource::kUnchanged);
  void ShowHeldBack();
  void LayOverride(const Override& file);
  void DropRecords();
  void FreeOldVersions();

  // Trials and going back: core_trials.cc. None of these reviews the head afterwards.
  std::string WhyNoTrial() const;  // Empty if it can begin one, or can try a repair.
  void BeginTrial(const v1::CheckInResponse::Offer& offer, absl::Duration until);
  void LayTrial(std::shared_ptr<const ProposedChange> change);
  void NoteTrialServed();
  void ReviewTrial();
  void LiftTrial(const absl::Status& why);      // Removes it from the head.
  void EndTrial(const absl::Status& why = {});  // Removes it from the served version too.
  // Returns true if the trial is to blame for rejecting `version`.
  bool BlameTrial(const Version& version, const absl::Status& why);
  // Returns false if no trial is being served.
  void ReportFailure();
  bool FailTrial(std::string_view why);
  void GoBackToGood(std::string_view why);
  void PublishOlder(const MirrorSnapshot& before);

  // Probation and the disk cache: core_cache.cc.
  void RecordProbation();
  void RecordDecision();
  void EndProbation();
  void OnGood(uint64_t revision);
  bool Journal(std::optional<JournalChange> change);
  bool JournalChangeTo(const Version& next);
  bool MayCacheServed() const;
  GenerationInfo DescribeServed() const;
  void RecordClaim();

  const Options options_;
  Moment moment_;
  std::deque<Effect> effects_;
  State state_ = State::kEmpty;
  bool has_cache_ = false;
  Counts counts_;

  Versions versions_;
  Claims claims_;
  ChangeGuards guards_;
  Validation validation_;
  Rejection rejection_;
  Withdrawal withdrawal_;
  RefusedSet held_back_;
  Overrides overrides_;
  Probation probation_;
  Quarantine quarantine_;
  RolloutPart rollouts_;
  ServiceHealth health_;
  uint64_t first_revision_ = 0;  // Of the store, when this process first heard from it.
  CacheProgress cache_;
};

}  // namespace holdfast::internal
