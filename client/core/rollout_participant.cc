#include "client/core/rollout_participant.h"

#include <algorithm>
#include <utility>

#include "base/user_text.h"

namespace holdfast::internal {

CurrentTrial::Outcome CurrentTrial::OutcomeIn(const Version& head) const {
  if (!head.SameHistory(origin)) return Outcome::kSuperseded;
  const StoreRecords now = head.store_records();
  const auto revision_in = [](const StoreRecords& records, const std::string& key) {
    return records.Find(key).value_or(EntryView()).mod_revision;
  };
  const auto is_untouched = [&](const auto& hidden) {
    return revision_in(now, hidden.first) == revision_in(origin.store_records(), hidden.first);
  };
  if (std::ranges::all_of(*origin.hidden, is_untouched)) return Outcome::kOpen;
  const auto is_stored = [&now](const Entry& proposed) {
    const std::optional<EntryView> stored = now.Find(proposed.key);
    return stored.has_value() && stored->value == proposed.value;
  };
  const auto is_deleted = [&now](const std::string& key) { return !now.Find(key).has_value(); };
  const bool committed = std::ranges::all_of(change->keys.put, is_stored) &&
                         std::ranges::all_of(change->keys.deleted, is_deleted);
  return committed ? Outcome::kCommitted : Outcome::kSuperseded;
}

std::shared_ptr<const ProposedChange> ChangeOf(const v1::CheckInResponse::Offer& offer,
                                               std::string_view prefix, const Version& head) {
  const auto base = static_cast<uint64_t>(offer.base_revision());
  if (offer.changes().empty() || head.revision < base) return nullptr;
  auto change = std::make_shared<ProposedChange>();
  change->rollout = offer.rollout();
  change->accept = offer.accept();
  change->keys.present = true;
  const std::string* previous = nullptr;
  for (const v1::KeyChange& one : offer.changes()) {
    const EntryView stored = head.records.Find(one.key()).value_or(EntryView());
    if (!one.key().starts_with(prefix) || stored.mod_revision > base) return nullptr;
    if (previous != nullptr && one.key() <= *previous) return nullptr;
    previous = &one.key();
    if (one.deleted()) {
      change->keys.deleted.push_back(one.key());
      continue;
    }
    // Programs that cache by revision must see a newer one. The rollout began in revision base + 1
    // or later, so no other change of the key has that revision.
    change->keys.put.push_back(
        {.key = one.key(),
         .value = one.value(),
         .create_revision = stored.version > 0 ? stored.create_revision : base + 1,
         .mod_revision = base + 1,
         .version = stored.version + 1});
  }
  return change;
}

void RolloutParticipant::Begin(CurrentTrial trial) { trial_ = std::move(trial); }

void RolloutParticipant::NoteServing(absl::Duration now) {
  if (trial_.has_value()) trial_->serving_since = now;
  ++change_count_;
}

void RolloutParticipant::End() {
  trial_.reset();
  ++change_count_;
}

void RolloutParticipant::AddFailure(Report failure) {
  failures_.push_front(std::move(failure));
  if (failures_.size() > kFailuresMax) failures_.pop_back();
  ++change_count_;
}

void RolloutParticipant::NoteFailure(Report::State state, std::string_view why) {
  Report failure;
  failure.set_rollout(trial()->change->rollout);
  failure.set_state(state);
  failure.set_was_broken(trial()->WasBroken());
  failure.set_why(base::EscapeForMessage(why, kReasonBytesMax));
  AddFailure(std::move(failure));
}

bool RolloutParticipant::RepeatsAfterTimeout() {
  constexpr int kAttempts = 3;
  const int64_t rollout = trial()->change->rollout;
  if (std::exchange(timed_out_rollout_, rollout) != rollout) timeouts_ = 0;
  return ++timeouts_ < kAttempts;
}

void RolloutParticipant::NoteCrash(const RolloutMark& mark) {
  Report failure;
  failure.set_rollout(mark.rollout);
  failure.set_state(Report::CRASHED);
  failure.set_predecessor(mark.mirror);
  AddFailure(std::move(failure));
}

void RolloutParticipant::ForgetFailuresWhileBroken() {
  change_count_ +=
      std::erase_if(failures_, [](const Report& failure) { return failure.was_broken(); });
}

bool RolloutParticipant::HasFailed(int64_t rollout) const {
  int weight = 0;
  for (const Report& failure : failures_) {
    if (failure.rollout() == rollout) weight += failure.state() == Report::CRASHED ? 1 : 2;
  }
  return weight > 1;
}

void RolloutParticipant::NoteBad(uint64_t revision, std::string_view why) {
  // A service may call this for every request that fails.
  if (revision <= bad_revision_) return;
  bad_revision_ = revision;
  bad_why_ = base::EscapeForMessage(why, kReasonBytesMax);
  ++change_count_;
}

bool RolloutParticipant::AdvanceRevision(int64_t revision) {
  if (revision < member_revision_) return false;
  member_revision_ = revision;
  return true;
}

void RolloutParticipant::ForgetRevisions() {
  member_revision_ = 0;
  bad_revision_ = 0;
}

void RolloutParticipant::FillCheckIn(absl::Duration alive_at, v1::MirrorCheckIn* out) const {
  const auto ms_since = [alive_at](absl::Duration then) {
    return static_cast<uint64_t>(
        absl::ToInt64Milliseconds(std::max(alive_at - then, absl::ZeroDuration())));
  };
  out->set_id(id_);
  if (trial_.has_value()) {
    Report* const current = out->add_trials();
    current->set_rollout(trial_->change->rollout);
    const auto since = trial_->awaits_reload ? std::nullopt : trial_->serving_since;
    current->set_state(since.has_value() ? Report::SERVING : Report::VALIDATING);
    current->set_served_ms(ms_since(since.value_or(alive_at)));
    current->set_unused_keys(static_cast<uint32_t>(trial_->unused_keys));
    if (trial_->used_since.has_value()) current->set_used_ms(ms_since(*trial_->used_since));
  }
  for (const Report& failure : failures_) {
    *out->add_trials() = failure;
    out->mutable_trials()->rbegin()->set_may_try_again(!HasFailed(failure.rollout()));
  }
  out->set_bad_revision(static_cast<int64_t>(bad_revision_));
  if (bad_revision_ != 0) out->set_bad_why(bad_why_);
}

}  // namespace holdfast::internal
