// The part of MirrorCore that handles rollouts and MarkBad (Rollout S6, S7 and S9). A proposed
// change is an overlay on the store's records, and is validated like any update. Removing it
// depends on no guard and no validator.
#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "base/strings.h"
#include "base/user_text.h"
#include "client/core/mirror_core.h"

namespace holdfast::internal {
namespace {

// How long a finished trial may continue while the mirror catches up with the commit, or validates
// the changes that arrived with it.
constexpr absl::Duration kTrialGrace = absl::Seconds(2);
// How long a service that was failing before a trial may go on failing, before the trial is ended.
constexpr absl::Duration kRecoveryTime = absl::Seconds(20);

}  // namespace

std::string MirrorCore::WhyNoTrial() const {
  if (policy().no_trials() || rollouts_.has_left()) return "its settings turn trials off";
  if (KeepsRevocations()) return "it holds credentials, which are never staged";
  if (!has_records()) return "it has no data";
  if (HasOverride()) return "an override is in force";
  if (!head().SameHistory(served())) return "it rejects the data of a replaced store";
  return "";
}

void MirrorCore::FillCheckIn(v1::MirrorCheckIn* out) const {
  using Kind = v1::MirrorCheckIn::Rejection;
  rollouts_.FillCheckIn(AliveAt(), out);
  out->set_prefix(std::string(options_.prefix));
  out->set_revision(static_cast<int64_t>(served().revision));
  out->set_first_revision(static_cast<int64_t>(first_revision_));
  out->set_cached_revision(static_cast<int64_t>(cached_revision_));
  out->set_opts_out(policy().no_trials() || rollouts_.has_left());
  out->set_holds_revocations(KeepsRevocations());
  out->set_is_unconfirmed(options_.keeps_files && health_.IsFailing());
  out->set_unable(WhyNoTrial());
  if (out->unable().empty())
    out->set_is_broken(rejection_.is_active() || health_.IsBroken(env_.now));
  const RejectionCause& hold = rejection_.cause();
  // A timeout of a validator is not reported, because the validation is repeated.
  if (!rejection_.is_active() || hold.reason == RejectionCause::Reason::kSlowValidator) return;
  Kind* const rejection = out->mutable_rejection();
  rejection->set_first_revision(static_cast<int64_t>(rejection_.first_revision()));
  rejection->set_why(
      base::EscapeForMessage(base::Message(hold.why), RolloutParticipant::kReasonBytesMax));
  rejection->set_key(hold.key);
  rejection->set_crash(hold.crash);
  rejection->set_is_short(hold.is_short);
  if (AwaitsApproval()) rejection->set_kind(Kind::GUARD);
  if (hold.reason == RejectionCause::Reason::kQuarantine) rejection->set_kind(Kind::QUARANTINE);
}

void MirrorCore::OnCheckInResponse(const v1::CheckInResponse& response, absl::Duration sent_at,
                                   bool is_starting) {
  if (response.valid_ms() == 0 || response.incarnation() != head().store.incarnation ||
      !rollouts_.AdvanceRevision(response.revision())) {
    return;
  }
  // The member sets the duration, but it never exceeds the documented maximum.
  const absl::Duration until =
      sent_at + std::min(absl::Milliseconds(response.valid_ms()), kTrialLeaseMax);
  const auto offer =
      std::ranges::find(response.offers(), rollouts_.id(), &v1::CheckInResponse::Offer::mirror);
  const bool is_offered = offer != response.offers().end();
  CurrentTrial* const trial = rollouts_.trial();
  if (trial == nullptr) {
    if (is_offered && is_starting && CanTryAtStart()) EndGracePeriod();
    // The parsers must see the change. The end of the grace period causes another check-in.
    if (is_offered && !startup_.is_in_grace) BeginTrial(*offer, until);
  } else if (is_offered && offer->rollout() == trial->change->rollout) {
    trial->until = until;
  } else if (trial->over_at == 0) {
    trial->over_at = std::max<uint64_t>(static_cast<uint64_t>(response.revision()), 1);
    trial->until = std::min(trial->until, env_.now + kTrialGrace);
    Emit(effect::RequestBookmarks{trial->over_at});
  }
  Review();
}

void MirrorCore::BeginTrial(const v1::CheckInResponse::Offer& offer, absl::Duration until) {
  if (!WhyNoTrial().empty() || served().trial != nullptr || rollouts_.HasFailed(offer.rollout()))
    return;
  // The marks of withdrawn data have to end first, or they would hide the harm of this change.
  if (health_.IsBroken(env_.now) && !health_.IsFailing() &&
      env_.now < health_.withdrawn_at() + kRecoveryTime)
    return;
  Build();
  const std::shared_ptr<const ProposedChange> change = ChangeOf(offer, options_.prefix, head());
  if (change == nullptr) return;
  Emit(effect::BeginTrial{change, rollouts_.id()});
  ApplyTrial(change);
  Version origin = head();
  origin.records = {};  // They would keep all later versions in memory.
  rollouts_.Begin({.change = change,
                   .origin = std::move(origin),
                   .until = until,
                   .tests_fix = rejection_.is_active(),
                   .awaits_reload = options_.keeps_files,
                   .recover_by = health_.IsBroken(env_.now) ? env_.now + kRecoveryTime
                                                            : absl::InfiniteDuration(),
                   .unused_keys = change->keys.put.size() + change->keys.deleted.size()});
}

void MirrorCore::NoteTrialUse(size_t unused_keys) {
  CurrentTrial* const trial = rollouts_.trial();
  if (trial == nullptr || !trial->serving_since.has_value()) return;
  if (std::exchange(trial->unused_keys, unused_keys) == unused_keys) return;
  if (unused_keys == 0 || !trial->used_since.has_value()) {
    trial->used_since = env_.now;
    rollouts_.NoteNews();
  }
}

void MirrorCore::NoteTrialLoaded() {
  if (ServesCurrentTrial() && std::exchange(rollouts_.trial()->awaits_reload, false))
    rollouts_.NoteServing(env_.now);
}

bool MirrorCore::ServesCurrentTrial() const {
  return served().trial != nullptr && head().trial != nullptr &&
         served().trial->rollout == head().trial->rollout;
}

// The rejection continues, so the end of the trial leads back to the data that was served before.
void MirrorCore::ServeFix() {
  if (rollouts_.trial()->touched || served().trial != nullptr) return;
  Build();
  const Version before = served();
  const uint64_t head_build = head().build;
  RememberReplaced();
  versions_.ServeHeadAsTrial();
  proofs_.RenumberHead(head_build, head().build);
  cache_.Renumber(before.build, served().build);
  validation_.NoteExamined(head());
  const bool changes_content = !SameContent(before.records, served().records);
  if (changes_content) {
    ++counts_.updates;
    probation_.NoteChange(env_.now);
    if (SkipsProbation()) EndProbation();
    RecordProbation();
  }
  Publish(effect::LiveSource::kVerdict);
  NoteTrialServed();
  Emit(effect::Notify{changes_content, before.records, served().records});
}

void MirrorCore::ApplyTrial(std::shared_ptr<const ProposedChange> change) {
  Build();
  versions_.ApplyTrial(std::move(change));
  Build();
}

void MirrorCore::NoteTrialServed() {
  const CurrentTrial* const trial = rollouts_.trial();
  if (!ServesCurrentTrial() || trial->serving_since.has_value()) return;
  rollouts_.NoteServing(env_.now);
  health_.EndWithdrawalWindow();
  Emit(effect::ReportTrial{static_cast<uint64_t>(trial->change->rollout)});
}

void MirrorCore::ReviewTrial() {
  CurrentTrial* const trial = rollouts_.trial();
  if (trial == nullptr) {
    // A committed change is served as a trial until the commit has been accepted.
    if (served().trial != nullptr && (!rollouts_.MayLinger(env_.now) || rejection_.is_active()))
      EndTrial();
    return;
  }
  const bool is_touched = std::exchange(trial->touched, false);
  const auto fate = is_touched ? trial->OutcomeIn(head()) : CurrentTrial::Outcome::kOpen;
  const bool is_over = (is_touched && trial->tests_fix) || env_.now >= trial->until ||
                       (trial->over_at != 0 && head().revision >= trial->over_at);
  if (fate == CurrentTrial::Outcome::kCommitted) {
    // Readers must not see the old values again for a moment.
    rollouts_.LingerUntil(env_.now + kTrialGrace);
    RemoveTrialFromHead(absl::OkStatus());
  } else if (fate == CurrentTrial::Outcome::kSuperseded || is_over || KeepsRevocations()) {
    EndTrial();
  } else if (trial->recover_by != absl::InfiniteDuration() && health_.IsBroken(env_.now)) {
    // The step time begins when the service has recovered.
    if (trial->serving_since.has_value()) trial->serving_since = env_.now;
    if (env_.now < trial->recover_by) return;
    rollouts_.NoteFailure(RolloutParticipant::Report::REJECTED, "its service reports a failure");
    EndTrial();
  }
}

void MirrorCore::RemoveTrialFromHead(const absl::Status& why) {
  if (head().trial == nullptr) return;
  Emit(effect::EndTrial{static_cast<uint64_t>(head().trial->rollout), why});
  rollouts_.End();
  ApplyTrial(nullptr);
  const Version* const candidate = validation_.candidate();
  if (candidate != nullptr && candidate->trial != nullptr) validation_.Discard();
}

void MirrorCore::EndTrial(const absl::Status& why) {
  RemoveTrialFromHead(why);
  if (served().trial == nullptr) return;
  Build();
  const Version before = served();
  versions_.WithdrawTrial();
  cache_.Renumber(before.build, served().build);
  PublishOlder(before.records);
}

bool MirrorCore::BlameTrial(const Version& version, const absl::Status& why) {
  if (head().trial == nullptr) return false;
  if (ServesCurrentTrial()) {
    // The store's update is validated alone, and then the change again on top of it.
    EndTrial();
    return true;
  }
  if (version.trial == nullptr) {
    // The store's own update is at fault, and the trial must not bring it in.
    EndTrial();
    return false;
  }
  // A member offers the change again unless a failure is reported.
  if (!absl::IsDeadlineExceeded(why) || !rollouts_.RepeatsAfterTimeout())
    rollouts_.NoteFailure(RolloutParticipant::Report::REJECTED, base::Message(why));
  EndTrial(why);
  return true;
}

// Publishes the served version after it has gone back from `before` to older data.
void MirrorCore::PublishOlder(const MirrorSnapshot& before) {
  validation_.Discard();
  health_.NoteWithdrawal(env_.now);
  probation_.Restart(env_.now);
  RecordProbation();
  Publish(effect::LiveSource::kParseAgain);
  const bool changes_content = !SameContent(before, served().records);
  if (changes_content) ++counts_.updates;
  Emit(effect::Notify{changes_content, before, served().records});
}

void MirrorCore::EndTrialsPermanently() {
  rollouts_.Leave();
  EndTrial();
  Review();
}

bool MirrorCore::FailTrial(std::string_view why) {
  if (!ServesCurrentTrial()) return false;
  if (env_.now < rollouts_.trial()->recover_by && rollouts_.trial()->WasBroken()) return true;
  rollouts_.NoteFailure(RolloutParticipant::Report::BAD, why);
  EndTrial(absl::FailedPreconditionError(fmt::format("marked as bad: {}", why)));
  return true;
}

bool MirrorCore::RejectTrial(std::string_view key, const absl::Status& why) {
  if (!ServesCurrentTrial() || !head().trial->keys.Names(key)) return false;
  if (head().trial->accept && !served().records.Find(key).has_value()) return false;
  rollouts_.NoteFailure(RolloutParticipant::Report::REJECTED, base::Message(why));
  EndTrial(why);
  Review();
  return true;
}

void MirrorCore::MarkBad(std::string_view why) {
  const bool is_new = health_.OnMarkBad(env_.now);
  if (!FailTrial(why) && has_records()) {
    if (is_new) health_.SetPendingFailure(why);
    ReportFailure();
    // Data that harms the service must not become what a process starts from after a crash (G5).
    probation_.Restart(env_.now);
  }
  Review();
}

void MirrorCore::ReportHealth(const absl::Status& health) {
  if (health.ok() && health_.IsFailing()) rollouts_.NoteNews();
  const bool is_new = health_.OnHealthReport(health.ok());
  if (health.ok()) return;
  const std::string why =
      base::EscapeForMessage(base::Message(health), RolloutParticipant::kReasonBytesMax);
  if (!FailTrial(why) && is_new && has_records()) health_.SetPendingFailure(why);
  ReportFailure();
  Review();
}

// A failure that begins just after a withdrawal is reported only if it outlasts that window.
void MirrorCore::ReportFailure() {
  if (!has_records() || health_.IsJustAfterWithdrawal(env_.now)) return;
  if (const std::optional<std::string> why = health_.TakePendingFailure())
    rollouts_.NoteBad(served().revision, *why);
}

}  // namespace holdfast::internal
