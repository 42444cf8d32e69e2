// MirrorImpl and rollouts (Rollout S6, S7, S9): a proposed change lies over the store's records and
// is validated like any update. Going back from it depends on no guard and no validator.
#include <algorithm>
#include <set>
#include <utility>

#include <fmt/format.h>

#include "base/strings.h"
#include "base/user_text.h"
#include "client/mirror/mirror_impl.h"

namespace holdfast::internal {
namespace {

// How long a trial that is over may go on while the mirror catches up with the commit, or validates
// what came with it.
constexpr absl::Duration kTrialGrace = absl::Seconds(2);
// For so long after a change was withdrawn, MarkBad is taken to be about that change: requests that
// have used it are still failing.
constexpr absl::Duration kMarkBadEcho = absl::Seconds(10);

}  // namespace

std::string MirrorImpl::WhyNoTrial() const {
  if (options_.policy.no_trials() || trials_ended_) return "its settings turn trials off";
  if (keeps_revocations()) return "it holds credentials, which are never staged";
  if (!usable_) return "it has no data";
  if (head_.layer != nullptr || accepted_.layer != nullptr) return "an override is in force";
  if (refused_revision_ != 0) return fmt::format("it rejects revision {}", refused_revision_);
  return "";
}

void MirrorImpl::FillCheckIn(v1::MirrorCheckIn* out) const {
  using Kind = v1::MirrorCheckIn::Rejection;
  rollouts_.Fill(options_.scheduler->Now(), out);
  out->set_prefix(prefix());
  out->set_revision(static_cast<int64_t>(accepted_.revision));
  out->set_unable(WhyNoTrial());
  // A validator that has run out of time is asked again.
  if (refused_revision_ == 0 || hold_.reason == Hold::Reason::kSlowValidator) return;
  Kind* const rejection = out->mutable_rejection();
  rejection->set_first_revision(static_cast<int64_t>(refusing_since_));
  rejection->set_why(base::Legible(base::Message(hold_.why), RolloutPart::kReasonBytesMax));
  if (awaits_acceptance()) rejection->set_kind(Kind::GUARD);
  if (hold_.reason == Hold::Reason::kQuarantine) rejection->set_kind(Kind::QUARANTINE);
}

void MirrorImpl::TakeCheckIn(const v1::CheckInResponse& response, absl::Duration sent_at) {
  if (response.valid_ms() == 0 || response.incarnation() != head_.store.incarnation ||
      !rollouts_.TakeRevision(response.revision())) {
    return;
  }
  // The member's word, but never for longer than the manual promises.
  const absl::Duration until =
      sent_at + std::min(absl::Milliseconds(response.valid_ms()), kTrialLeaseMax);
  const auto offer =
      std::ranges::find(response.offers(), rollouts_.id(), &v1::CheckInResponse::Offer::mirror);
  const bool offered = offer != response.offers().end();
  CurrentTrial* const trial = rollouts_.trial();
  if (trial == nullptr) {
    if (offered) BeginTrial(*offer, until);
  } else if (offered && offer->rollout() == trial->change->rollout) {
    trial->until = until;
  } else if (trial->over_at == 0) {
    trial->over_at = std::max<uint64_t>(static_cast<uint64_t>(response.revision()), 1);
    trial->until = std::min(trial->until, options_.scheduler->Now() + kTrialGrace);
    Hurry(trial->over_at);
  }
  Consider();
}

void MirrorImpl::BeginTrial(const v1::CheckInResponse::Offer& offer, absl::Duration until) {
  if (!WhyNoTrial().empty() || accepted_.trial != nullptr || rollouts_.HasFailed(offer.rollout())) {
    return;
  }
  Build();
  const std::shared_ptr<const ProposedChange> change = ChangeOf(offer, prefix(), head_);
  if (change == nullptr) return;
  NoteRollout({.rollout = change->rollout, .mirror = rollouts_.id()});
  lives_.RememberBeforeTrial([&change](std::string_view key) { return change->keys.Names(key); });
  LayTrial(change);
  Version origin = head_;
  origin.records = {};  // They would keep all later versions in memory.
  rollouts_.Begin({.change = change, .origin = std::move(origin), .until = until});
}

void MirrorImpl::LayTrial(std::shared_ptr<const ProposedChange> change) {
  Build();
  overlay_.LayProposed(change != nullptr ? change->keys : Override(), head_.records);
  trial_id_ = change != nullptr ? static_cast<uint64_t>(change->rollout) : 0;
  head_.trial = std::move(change);
  head_changed_ = true;
  Build();
}

// When a trial ends, the mirror serves the store's records without asking a validator. So an update
// during a trial has to pass without the proposed change too.
std::vector<Policy::ValidatorTerms> MirrorImpl::ValidatorsOfHead() {
  std::vector<Policy::ValidatorTerms> validators = options_.policy.validators();
  if (head_.trial == nullptr || head_.of_store().Digest() == accepted_.of_store().Digest())
    return validators;
  overlay_.LayProposed({}, head_.records);
  const MirrorSnapshot committed = store_.Build(head_.records.revision());
  overlay_.LayProposed(head_.trial->keys, committed);
  head_.records = store_.Build(committed.revision());
  head_.hidden = overlay_.hidden();
  for (const auto& [validator, budget] : options_.policy.validators()) {
    const auto without_trial = [check = validator, committed](const MirrorSnapshot& before,
                                                              const MirrorSnapshot&) {
      return check(before, committed);
    };
    validators.push_back({without_trial, budget});
  }
  return validators;
}

void MirrorImpl::NoteRollout(const RolloutMark& mark) {
  if (files_ == nullptr) return;
  if (absl::Status status = files_->NoteRollout(mark); !status.ok()) TellDiskProblem(status);
}

void MirrorImpl::ForgetCrashedRollouts() {
  if (!follows_crashed_trial_ || files_ == nullptr) return;
  if (!std::exchange(forgot_crashed_rollouts_, true)) files_->ForgetCrashedRollouts();
}

void MirrorImpl::TellTrial(const ProposedChange& change, bool serving, const absl::Status& why) {
  if (options_.observer == nullptr) return;
  options_.observer->OnTrial({prefix(), static_cast<uint64_t>(change.rollout), serving, why});
}

void MirrorImpl::NoteTrialServed() {
  const CurrentTrial* const trial = rollouts_.trial();
  if (trial == nullptr || trial->change != accepted_.trial || trial->serving_since.has_value())
    return;
  rollouts_.NoteServing(options_.scheduler->Now());
  ignore_bad_until_ = -absl::InfiniteDuration();
  TellTrial(*trial->change, /*serving=*/true, absl::OkStatus());
}

void MirrorImpl::ReviewTrial() {
  const absl::Duration now = options_.scheduler->Now();
  if (CurrentTrial* const trial = rollouts_.trial(); trial != nullptr) {
    Build();
    const auto fate =
        std::exchange(trial->touched, false) ? trial->FateIn(head_) : CurrentTrial::Fate::kOpen;
    const bool over =
        now >= trial->until || (trial->over_at != 0 && head_.revision >= trial->over_at);
    if (fate == CurrentTrial::Fate::kCommitted) {
      // Readers must not see the old values again for a moment.
      withdraw_trial_at_ = now + kTrialGrace;
      LiftTrial(absl::OkStatus());
    } else if (fate == CurrentTrial::Fate::kOvertaken || over || keeps_revocations()) {
      EndTrial();
    }
  } else if (accepted_.trial != nullptr && (now >= withdraw_trial_at_ || refused_revision_ != 0)) {
    EndTrial();
  }
  if (parse_owed_ && !candidate_.has_value() && !judge_->busy()) {
    const auto parsed = ParseServed();
    Publish();
    TellLives(parsed);
  }
}

void MirrorImpl::LiftTrial(const absl::Status& why) {
  const std::shared_ptr<const ProposedChange> change = head_.trial;
  if (change == nullptr) return;
  rollouts_.End();
  LayTrial(nullptr);
  candidate_is_void_ |= candidate_.has_value() && candidate_->trial != nullptr;
  TellTrial(*change, /*serving=*/false, why);
  NoteRollout({});
}

void MirrorImpl::EndTrial(const absl::Status& why) {
  LiftTrial(why);
  if (accepted_.trial == nullptr) return;
  ignore_bad_until_ = options_.scheduler->Now() + kMarkBadEcho;
  const bool written = written_build_ == accepted_.build;
  ServeInstead(accepted_.of_store());
  if (written) written_build_ = accepted_.build;
}

bool MirrorImpl::RejectsTrial(const Version& version, const absl::Status& why) {
  if (head_.trial == nullptr) return false;
  if (head_.trial == accepted_.trial) {
    // The store's update is judged alone, and then the change again on top of it.
    EndTrial();
    return true;
  }
  if (version.trial == nullptr) {
    // The store's own update is at fault, and the trial must not bring it in.
    EndTrial();
    return false;
  }
  rollouts_.NoteFailure(RolloutPart::Report::REJECTED, base::Message(why));
  EndTrial(why);
  return true;
}

// Versions are published in the order of their chain, so both `older` and the head are built again
// at its end. That costs as much as they differ.
void MirrorImpl::ServeInstead(const StoreRecords& older) {
  Build();
  const MirrorSnapshot before = accepted_.records;
  const StoreRecords head = {head_.records};
  std::set<std::string> keys;
  VersionStore::Diff(
      older.shown, head.shown, SIZE_MAX,
      [&keys](std::string_view key, const EntryView*, const EntryView*) { keys.emplace(key); });
  if (older.hidden != nullptr) {
    for (const auto& [key, entry] : *older.hidden) keys.insert(key);
  }
  const auto build_like = [&](const StoreRecords& model) {
    for (const std::string& key : keys) {
      const std::optional<EntryView> entry = model.Find(key);
      entry.has_value() ? store_.Put(*entry) : store_.Delete(key);
    }
    ++head_.build;
    return store_.Build(model.shown.revision());
  };
  accepted_.records = build_like(older);
  accepted_.build = head_.build;
  accepted_.hidden = nullptr;
  accepted_.trial = nullptr;
  head_.records = build_like(head);
  candidate_is_void_ |= candidate_.has_value();
  probation_.Change(options_.scheduler->Now());
  probation_.NoteWithdrawal(options_.scheduler->Now());
  NoteTrial();
  const auto parsed = ParseServed();
  Publish();
  TellLives(parsed);
  if (SameContent(before, accepted_.records)) return;
  ++updates_;
  for (Mirror::Changed& tell : changed_) tell(before, accepted_.records);
}

// On the engine's thread, because the judge is for updates. These values have been parsed before.
std::vector<std::shared_ptr<LiveSlot>> MirrorImpl::ParseServed() {
  std::vector<Verdict::Parsed> parsed = lives_.BeforeTrial(accepted_.records);
  const bool differs = lives_.ChangedIn(accepted_.records);
  // Parsers are promised one call at a time.
  parse_owed_ = differs && judge_->busy();
  if (differs && !parse_owed_) {
    // Each by itself, so that one that fails does not keep the others at their trial values.
    for (const ParsedKey& key : lives_.ToParse()) {
      if (std::ranges::count(parsed, key.id, &Verdict::Parsed::id) > 0) continue;
      const Verdict verdict = Judge::Run(0, {}, {key}, {}, accepted_.records);
      parsed.insert(parsed.end(), verdict.parsed.begin(), verdict.parsed.end());
    }
  }
  return lives_.Take(parsed, accepted_.records);
}

void MirrorImpl::TellLives(const std::vector<std::shared_ptr<LiveSlot>>& parsed) {
  for (const auto& live : parsed) {
    for (auto& tell : live->changed) tell(live->latest);
  }
}

void MirrorImpl::EndTrialsForGood() {
  trials_ended_ = true;
  EndTrial();
  Consider();
}

void MirrorImpl::MarkBad(std::string_view why) {
  options_.scheduler->Post(
      [self = shared_from_this(), why = base::Legible(why, RolloutPart::kReasonBytesMax)] {
        if (self->accepted_.trial != nullptr && self->accepted_.trial == self->head_.trial) {
          self->rollouts_.NoteFailure(RolloutPart::Report::BAD, why);
          self->EndTrial(absl::FailedPreconditionError("marked as bad: " + why));
        } else if (self->usable_ && self->options_.scheduler->Now() >= self->ignore_bad_until_) {
          self->rollouts_.NoteBad(self->accepted_.revision, why);
          self->GoBackToGood(why);
        }
        self->Consider();
      });
}

void MirrorImpl::GoBackToGood(std::string_view why) {
  // The clients of an agent must never see a revision fall. Older credentials could bring back a
  // right, and an operator has looked at an override.
  if (options_.tap != nullptr || keeps_revocations() || head_.layer != nullptr ||
      accepted_.layer != nullptr) {
    return;
  }
  const absl::Duration now = options_.scheduler->Now();
  Blame blame;
  const std::optional<MirrorSnapshot> good =
      claim_of_good_.has_value() ? probation_.GoBack(accepted_, now, &blame) : std::nullopt;
  if (!good.has_value()) {
    if (probation_.Distrust(now) && quarantine_.NarrowMarks() && !candidate_.has_value())
      judged_build_ = 0;
    return;
  }
  quarantine_.AddMark(blame, accepted_.records, why, now);
  ignore_bad_until_ = now + kMarkBadEcho;
  LiftTrial(absl::OkStatus());
  claim_ = *claim_of_good_;
  accepted_.revision = std::min(accepted_.revision, good->revision());
  accepted_.epoch = 0;
  ServeInstead({*good});
  WriteSoon();
}

}  // namespace holdfast::internal
