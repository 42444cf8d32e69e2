// The part of MirrorCore that takes an update from the store to the mirror's readers, or rejects
// it.
#include "client/core/mirror_core.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "base/check.h"
#include "client/core/guards.h"
#include "client/core/track_rejected.h"

namespace holdfast::internal {

MirrorCore::MirrorCore(const Options& options)
    : options_(options),
      versions_(options.store, &options.policy->defaults()),
      proofs_(options.max_clock_slow),
      guards_(options.prefix, options.policy, &versions_),
      probation_(options.policy->probation()),
      quarantine_(options.policy),
      rollouts_(options.id) {}

std::optional<Effect> MirrorCore::TakeEffect() {
  if (effects_.empty()) return std::nullopt;
  std::optional<Effect> effect = std::move(effects_.front());
  effects_.pop_front();
  return effect;
}

void MirrorCore::CheckInvariants() const {
  const Version* const candidate = validation_.candidate();
  // Mirror I1.
  CHECK(served().build <= head().build);
  CHECK(candidate == nullptr ||
        (served().build <= candidate->build && candidate->build <= head().build));
  // Mirror I2.
  const CurrentTrial* const trial = rollouts_.trial();
  CHECK(head().trial == (trial != nullptr ? trial->change : nullptr));
  CHECK(head().trial == nullptr || (has_records() && head().layer == nullptr));
  CHECK(served().trial == nullptr || served().layer == nullptr);
  // Mirror I3.
  CHECK(!KeepsRevocations() || head().trial == nullptr);
  CHECK(withdrawal_.keys() == nullptr || WithdrawsKeys());
}

void MirrorCore::OnSnapshot(const v1::LoadHead& load, RecordBatch records) {
  Build();
  guards_.ResolveApprovals();  // Covers the changes up to the last bookmark.
  guards_.OnLoaded(load.revision());
  versions_.ReplaceRecords(load, std::move(records));
  UpdatePosition(load);
  ++counts_.loads;
  Review();
}

// Returns true if the head has moved to another history.
bool MirrorCore::UpdatePosition(const v1::LoadHead& load) {
  if (CurrentTrial* const trial = rollouts_.trial()) trial->touched = true;
  skipped_file_.reset();
  if (!versions_.UpdatePosition(load)) return false;
  proofs_.ForgetHead();
  rollouts_.ForgetRevisions();
  guards_.ForgetHistory(load.revision());
  rejection_.ForgetHistory();
  if (guards_.is_adopted()) rejected_records_.records = {};
  return true;
}

void MirrorCore::NoteResumed(const v1::LoadHead& load) {
  ++counts_.resumes;
  skipped_file_.reset();
  if (!load.unchecked()) versions_.SetEpoch(load.epoch());
}

void MirrorCore::OnTooLarge(const v1::LoadHead& load, size_t bytes) {
  if (has_records() && StoreOf(load) == served().store && !load.forked()) {
    if (WithdrawsKeys()) {
      if (withdrawal_.WithdrawAll(load.revision())) LogAndSyncServed();
    } else if (guards_.is_adopted() || (TracksDeletions() && options_.logs_deletions)) {
      Enforce(load.revision(), {""});  // Any key may have been deleted.
    }
  }
  Reject(load.revision(), {RejectionCause::Reason::kSize,
                           absl::ResourceExhaustedError(fmt::format(
                               "received more than {} bytes, which exceeds max_bytes ({})", bytes,
                               policy().max_bytes()))});
}

void MirrorCore::OnUnchanged(const v1::LoadHead& load) {
  const bool is_another_history = UpdatePosition(load);
  ++counts_.resumes;
  if (!versions_.ServesHead() || !has_records()) return;
  if (is_another_history) {
    LeaveServedHistory();
    cache_.NoteOutdated();
  }
  // Another process may have logged a key whose creation and deletion this one has both missed.
  if (LogsChanges() && (is_another_history || head().revision > served().revision)) {
    cache_.NoteChange(served(), head());
    EndWithdrawals(head());
    versions_.Serve(head());
    LogAndSyncServed();
  }
  ConfirmServed();
}

// The revisions of the snapshots that are still in probation mean nothing in the new history.
void MirrorCore::LeaveServedHistory() {
  proofs_.ForgetServed();
  probation_.DropCheckpoints();
}

// The served records equal the head's, so they take over its revision and history.
void MirrorCore::ConfirmServed() {
  EndWithdrawals(head());
  versions_.Serve(head());
  Publish();
}

void MirrorCore::Apply(const etcdserverpb::WatchResponse& response) {
  CurrentTrial* const trial = rollouts_.trial();
  for (const mvccpb::Event& event : response.events()) {
    guards_.OnEvent(event, versions_.Apply(event));
    override_ends_.OnEvent(event, head());
    if (trial != nullptr && (trial->tests_fix || trial->change->keys.Names(event.kv().key())))
      trial->touched = true;
  }
}

void MirrorCore::Build() {
  if (versions_.Build()) guards_.ResolveApprovals();
}

void MirrorCore::OnFreshnessProof(uint64_t revision, uint64_t epoch, Claim claim) {
  Build();
  versions_.Advance(revision, epoch);
  if (first_revision_ == 0) first_revision_ = head().revision;
  if (proofs_.AgeOf(claim, env_.clock) <= kFreshWithin) override_ends_.OnFresh(head());
  Review();  // A trial may have waited for this revision.
  claim.revision = revision;
  proofs_.SetForHead(claim, head().build);
  const Version* const candidate = validation_.candidate();
  if (candidate != nullptr && candidate->build == head().build) proofs_.KeepForCandidate();
  // The proof does not apply to the served version if a newer one is waiting (Freshness W4).
  if (!versions_.ServesHead() || !has_records()) return;
  versions_.Confirm();
  proofs_.ImproveServed(claim, env_.clock);
  ConfirmServed();
  RecordFreshnessProof();
}

void MirrorCore::Review() {
  Build();
  ReviewTrial();
  if (validation_.HasExamined(head()) || MustWait()) return;
  validation_.NoteExamined(head());
  const bool is_same = has_records() && SameContent(head().records, served().records);
  // Uses the revision of the records, because a bookmark may have raised that of the head.
  const std::optional<RejectionCause> cause =
      CheckHead(is_same || guards_.IsWaived(head().records.revision()));
  if (!cause.has_value()) return BeginValidation(is_same);
  if (BlameTrial(head(), cause->why)) return Review();
  Reject(head(), *cause);
}

bool MirrorCore::MustWait() const {
  if (!validation_.is_idle() || env_.validator_is_busy) return true;
  if (!has_records()) return false;
  // After the mirror was connected to another store, the right one may respond through a member
  // that lags.
  return head().SameHistory(served()) && head().revision < served().revision;
}

// Runs the checks that need no code of the service.
std::optional<RejectionCause> MirrorCore::CheckHead(bool is_approved) const {
  if (absl::Status status = CheckSize(policy(), head().records); !status.ok())
    return RejectionCause{RejectionCause::Reason::kSize, std::move(status)};
  if (is_approved || !has_records() || is_neutral()) return std::nullopt;
  if (auto cause = quarantine_.Check(head(), served(), env_.now)) return cause;
  absl::Status status = guards_.Check(env_.now);
  if (status.ok()) return std::nullopt;
  return RejectionCause{head().SameHistory(served()) ? RejectionCause::Reason::kGuard
                                                     : RejectionCause::Reason::kReplacedStore,
                        std::move(status)};
}

// `is_same` says that the head has the content of the served version.
void MirrorCore::BeginValidation(bool is_same) {
  // When a trial ends, the store's records are served without asking a validator. An update during
  // a trial therefore has to pass without the proposed change too, even if the change hides it.
  const bool changes_beneath_trial =
      head().trial != nullptr && !IsTestingFix() &&
      head().store_records().Digest() != served().store_records().Digest();
  const bool runs_validators =
      !policy().validators().empty() && (!is_same || changes_beneath_trial);
  std::optional<MirrorSnapshot> without_trial;
  if (runs_validators && changes_beneath_trial) without_trial = versions_.BuildWithoutTrial();
  validation_.Begin(head());
  proofs_.KeepForCandidate();
  Emit(effect::Validate{.before = has_records() ? served().records : MirrorSnapshot(),
                        .records = head().records,
                        .shown = head().shown(),
                        .runs_validators = runs_validators,
                        .without_trial = std::move(without_trial)});
}

void MirrorCore::OnVerdict(const absl::Status& status) {
  const std::optional<Version> candidate = validation_.Finish();
  if (candidate.has_value() && status.ok() && candidate->trial != nullptr && IsTestingFix()) {
    ServeFix();
  } else if (candidate.has_value() && status.ok()) {
    Accept(*candidate);
    // There is nothing to fix any more, so the change is offered again and then served.
    if (IsTestingFix()) EndTrial();
  } else if (candidate.has_value() && !BlameTrial(*candidate, status)) {
    RejectionCause cause = {RejectionCause::Reason::kValidator, status};
    if (absl::IsDeadlineExceeded(status)) cause.reason = RejectionCause::Reason::kSlowValidator;
    if (absl::IsDeadlineExceeded(status) || options_.repeats_validation)
      cause.until = env_.now + validation_.NextRetryPause();
    Reject(*candidate, cause);
  }
  Review();
}

void MirrorCore::OnNewParser() {
  if (IsTestingFix()) EndTrial();
  validation_.Discard();
  if (has_records()) validation_.ExamineAgain();
  Review();
}

// The reason for the rejection may be gone. A trial that tests a fix would keep the head from being
// served, so it ends.
void MirrorCore::ExamineAgain() {
  if (IsTestingFix()) EndTrial();
  validation_.ExamineAgain();
}

void MirrorCore::Reject(const Version& version, const RejectionCause& cause) {
  if (WithdrawsKeys() && version.SameHistory(served())) {
    const bool is_the_cause =
        !rejection_.is_active() && !served_is_invalid_ && version.layer == served().layer &&
        version.change_before_last <= served().revision && !absl::IsDeadlineExceeded(cause.why);
    // A guard rejects a change as a whole. Otherwise any of several keys may be a revocation.
    const bool is_one_fault = cause.reason == RejectionCause::Reason::kGuard || !FailsClosed();
    const size_t cause_keys_max = !is_the_cause ? 0 : is_one_fault ? SIZE_MAX : 1;
    if (withdrawal_.WithdrawChanges(served(), version, cause_keys_max)) LogAndSyncServed();
  }
  Reject(version.records.revision(), cause);
}

void MirrorCore::Reject(uint64_t revision, const RejectionCause& cause) {
  const bool is_new = rejection_.Reject(revision, cause);
  if (is_new) ++counts_.rejections;
  if (cause.reason == RejectionCause::Reason::kGuard && !guards_.is_holding()) {
    guards_.set_holding(true);
    RecordFreshnessProof();
  }
  // Publishes first, so that a reader that sees the rejection also sees that the served records are
  // superseded.
  if (has_records()) Publish();
  Emit(effect::ReportRejection{revision, cause, is_new});
}

void MirrorCore::EndWithdrawals(const Version& next) {
  withdrawal_.EndAt(served(), next);
  // In the grace period, a parser may still lead back to the cached data.
  if (!startup_.cached.has_value()) enforced_.EndAt(served(), next);
}

void MirrorCore::EndRejection() {
  validation_.ResetRetryPause();
  guards_.set_holding(false);
  if (!rejection_.End()) return;
  rollouts_.ForgetFailuresWhileBroken();
  Emit(effect::ReportRejection{});
}

void MirrorCore::Accept(const Version& version) {
  MirrorSnapshot before = has_records() ? served().records : MirrorSnapshot();
  const bool changes_content = !has_records() || !SameContent(before, version.records);
  const bool is_another_history = !version.SameHistory(served());
  const bool ends_trial = served().trial != nullptr && version.trial == nullptr;
  if (changes_content) RememberReplaced();
  if (changes_content && startup_.is_in_grace && !startup_.cached.has_value()) {
    startup_.cached = served();
    startup_.cached_claim = proofs_.served();
  }
  // That includes changes that cancel each other, because another process may have logged the
  // first.
  const bool is_logged =
      LogsChanges() && (!has_records() || is_another_history ||
                        version.records.revision() != served().records.revision() ||
                        served().store_records().Digest() != version.store_records().Digest());
  if (MayCacheServed()) cache_.NoteChange(served(), version);
  // The start and the end of a trial need no new cache file.
  if (!is_another_history && !is_logged && (!changes_content || version.trial != nullptr) &&
      served().layer == nullptr && version.layer == nullptr &&
      served().store_records().Digest() == version.store_records().Digest()) {
    cache_.Renumber(served().build, version.build);
  }
  EndWithdrawals(version);
  versions_.Serve(version);
  served_is_invalid_ = false;
  if (is_another_history) LeaveServedHistory();
  if (const std::optional<Claim>& claim = proofs_.OfCandidate(version.build)) {
    proofs_.ImproveServed(*claim, env_.clock);
    versions_.ExtendServed(claim->revision);
  }
  if (version.revision > 0) state_ = State::kServing;
  EndRejection();
  RemoveCrashRecords(quarantine_.Acquit(served(), /*is_good=*/false));
  if (changes_content) {
    ++counts_.updates;
    probation_.NoteChange(env_.now);
    if (guards_.is_adopted() || SkipsProbation()) EndProbation();
  }
  if (changes_content || ends_trial) RecordProbation();
  if (is_logged) LogServed();
  Publish(effect::LiveSource::kVerdict);
  NoteTrialServed();
  Emit(effect::Notify{changes_content, std::move(before), served().records});
  if (changes_content || is_logged || ends_trial) cache_.RequestWrite();
}

// A revert may lead back to the served version, which is about to be replaced.
void MirrorCore::RememberReplaced() {
  if (!has_records() || served().layer != nullptr || served().trial != nullptr) return;
  const MirrorSnapshot& records = served().records;
  const bool is_trusted = probation_.IsGood(records) || guards_.IsWaived(records.revision());
  guards_.snapshot_history().Remember(env_.now, records, is_trusted);
}

// The rejected records are available for at least as long as the served ones are superseded.
void MirrorCore::Publish(effect::LiveSource live_source) {
  if (!startup_.cached.has_value()) guards_.OnServed();
  // After a restart, the deletions are known before the update is rejected again.
  const bool holds = rejection_.is_active() || (TracksDeletions() && enforced_.keys() != nullptr);
  if (holds) EmitRejectedRecords();
  const Version& version = served();
  Claim claim = proofs_.served();
  claim.source = version.from_disk ? Source::kDisk : Source::kMirror;
  auto withdrawn = Union(withdrawal_.KeysWith(overrides_.withdrawn_by_agent()), BlockedOverride());
  const bool has_enforced_changes = rejection_.is_active() && head().SameHistory(served()) &&
                                    head().revision >= enforced_.until_revision();
  if (guards_.is_adopted() && !has_enforced_changes) withdrawn = enforced_.KeysWith(withdrawn);
  const auto withdrawn_from_adopter = withdrawn;
  // Other readers of the same mirror do not see the rejected records.
  if (guards_.is_adopted() && has_enforced_changes && FailsClosed())
    withdrawn = enforced_.KeysWith(withdrawn);
  Emit(effect::Publish{.records = version.records,
                       .info = {.revision = version.revision,
                                .store = version.store,
                                .epoch = version.epoch,
                                .forks = version.forks,
                                .claim = claim,
                                .superseded = holds || withdrawn != nullptr,
                                .usable = has_records(),
                                .layer = version.layer,
                                .hidden = version.hidden,
                                .withdrawn = withdrawn,
                                .withdrawn_from_adopter = withdrawn_from_adopter,
                                .trial = version.trial},
                       .live_source = live_source});
  if (!holds) EmitRejectedRecords();
}

void MirrorCore::EmitRejectedRecords() {
  if (rejection_.is_active() && guards_.is_adopted()) {
    rejected_records_ = RejectedRecordsForAdopter(rejected_records_, head(), served());
    EnforceChanges();
    rejected_records_.enforced = enforced_.keys();
  } else if (rejection_.is_active() && TracksDeletions() && head().SameHistory(served())) {
    rejected_records_ = RejectedRecordsForAgent(rejected_records_, head(), served());
    EnforceDeletions();
    rejected_records_.enforced = enforced_.keys();
  } else if (TracksDeletions() && enforced_.keys() != nullptr) {
    rejected_records_ = {.enforced = enforced_.keys()};
  } else if (rejected_records_.records.revision() != 0 || rejected_records_.enforced != nullptr) {
    rejected_records_ = {};
  } else {
    return;
  }
  Emit(effect::ReportRejectedRecords{rejected_records_});
}

void MirrorCore::OnApprovals(const v1::ReportResponse& response) {
  if (rejection_.is_active()) startup_.approvals_due = env_.now;
  if (!guards_.AddApprovals(response)) return;
  for (const v1::Acceptance& one : response.accepted()) {
    // A rollback or an undo approves only its own revisions.
    if (one.first_revision() != 0 || one.incarnation() != head().store.incarnation) continue;
    quarantine_.OnAccept(options_.prefix.starts_with(one.prefix()) ? "" : one.prefix(),
                         {one.incarnation(), one.last_revision()});
  }
  Build();
  guards_.ResolveApprovals();
  if (rejection_.cause().EndsByApproval()) ExamineAgain();
  Review();
}

void MirrorCore::MarkAccepted(uint64_t revision) {
  guards_.WaiveUpTo(revision);
  if (!rejection_.is_active() || rejection_.revision() > revision) return;
  quarantine_.Clear();
  ExamineAgain();
  Review();
}

void MirrorCore::OnOwnOverride(Override file) {
  overrides_.SetOwn(std::move(file));
  ApplyOverride(overrides_.Combined());
  override_ends_.Follow(overrides_.own(), head());
  Review();
}

void MirrorCore::OnAgentOverride(const v1::LoadHead::Override& received) {
  if (overrides_.SetFromAgent(received, options_.prefix)) ApplyOverride(overrides_.Combined());
  // Keys that are no longer withdrawn are served again only with the records of this load.
  if (overrides_.withdrawn_by_agent() != nullptr && has_records()) Publish();
}

void MirrorCore::ApplyOverride(const Override& file) {
  EndTrial();
  Build();
  versions_.ApplyOverride(file);
  Build();
}

void MirrorCore::Forget() {
  if (!validation_.is_idle()) return;
  // Records that have arrived since the last call may have been rejected, and be only in the head.
  const bool has_any = state_ != State::kForgotten || head().revision != 0;
  if (has_any) DropRecords();
  if (cache_.TakeFailedRemoval() || has_any) Emit(effect::RemoveCache{});
}

void MirrorCore::DropRecords() {
  EndGracePeriod();
  EndTrial();
  Build();
  const Version before = served();
  const std::shared_ptr<const OverrideLayer> newest = head().layer;
  // An override is not the store's data. The one in force stays, and a newer one is still examined.
  TryCacheFile(Loaded(), {});
  if (before.layer != nullptr) ApplyOverride(before.layer->file);
  ServeHead();
  if (newest != before.layer) ApplyOverride(newest != nullptr ? newest->file : Override());
  const bool had_records = std::exchange(state_, State::kForgotten) == State::kServing;
  proofs_.ForgetHead();
  proofs_.ForgetServed();
  withdrawal_.Clear();
  enforced_.Clear();
  guards_.snapshot_history().Restore(env_.now, {});
  probation_.Clear();
  quarantine_.Clear();
  skipped_file_.reset();
  Emit(effect::RecordProbation{});
  EndRejection();
  Publish();
  Emit(effect::ReportForgotten{});
  Emit(effect::Notify{had_records, before.records, served().records});
}

void MirrorCore::Tick() {
  if (env_.now >= startup_.grace_until) EndGracePeriod();
  // A validator that has rejected the head is not run again while a trial tests a fix, because that
  // would end the trial.
  const RejectionCause& cause = rejection_.cause();
  const bool keeps_trial = cause.reason == RejectionCause::Reason::kValidator && IsTestingFix();
  if (env_.now >= cause.until && !env_.validator_is_busy && !keeps_trial) ExamineAgain();
  Review();
  if (has_records()) {
    if (health_.IsFailing()) ReportFailure();
    if (probation_.NoteHang(served(), env_.misses_heartbeat, env_.heartbeat)) {
      Emit(effect::RecordHang{env_.misses_heartbeat});
      RecordProbation();
    }
    if (const auto good = probation_.Advance(served(), AliveAt())) OnGood(*good);
  }
  if (cache_.MayRetry(env_.now)) cache_.RequestWrite();
}

}  // namespace holdfast::internal
