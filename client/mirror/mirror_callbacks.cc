#include "client/mirror/mirror_callbacks.h"

#include <algorithm>
#include <utility>

#include "base/user_text.h"
#include "client/core/rollout_participant.h"
#include "client/mirror/trial_use.h"
#include "client/versions/version_store.h"

namespace holdfast::internal {

MirrorCallbacks::MirrorCallbacks(const Policy* policy, std::shared_ptr<Scheduler> scheduler)
    : policy_(policy), validator_runner_(std::move(scheduler)) {}

bool MirrorCallbacks::IsNeededFor(const effect::Validate& request) const {
  return request.runs_validators || live_keys_.ChangedIn(request.records);
}

void MirrorCallbacks::StartValidation(const effect::Validate& request, Judge::Done done) {
  std::vector<Policy::ValidatorTerms> validators;
  if (request.runs_validators) validators = policy_->validators();
  if (request.without_trial.has_value()) {
    for (const auto& [validator, budget] : policy_->validators()) {
      const auto without_trial = [check = validator, committed = *request.without_trial](
                                     const MirrorSnapshot& before, const MirrorSnapshot&) {
        return check(before, committed);
      };
      validators.push_back({without_trial, budget});
    }
  }
  is_validating_ = true;
  validator_runner_.Start(0, validators, live_keys_.ToParse(), request.before, request.shown,
                          std::move(done), policy_->validator_timeout());
}

bool MirrorCallbacks::FinishValidation(std::vector<Verdict::Parsed> parsed) {
  is_validating_ = false;
  parsed_ = std::move(parsed);
  return !live_keys_.AddedSinceToParse();
}

void MirrorCallbacks::UpdateLiveValues(effect::LiveSource source, const MirrorSnapshot& records) {
  if (source == effect::LiveSource::kVerdict) live_keys_.StoreParsed(std::exchange(parsed_, {}));
  if (source == effect::LiveSource::kParseAgain) live_keys_.StoreParsed(ParseAgain(records));
}

void MirrorCallbacks::Show(LiveSlot& live, AnyValue value) {
  if (value == live.latest) return;
  live.value.Store(value);
  live.latest = std::move(value);
  live.has_unreported_change = !live.changed.empty();
  has_unreported_value_ |= live.has_unreported_change;
}

// This runs on the scheduler's thread, because these values have been parsed before.
std::vector<Verdict::Parsed> MirrorCallbacks::ParseAgain(const MirrorSnapshot& records) {
  std::vector<Verdict::Parsed> parsed;
  const bool differs = live_keys_.ChangedIn(records);
  // A parser must never be called concurrently.
  may_lag_ = differs && IsBusy();
  if (!differs || may_lag_) return parsed;
  // Each parser runs separately, so that a failure does not leave the others at their trial values.
  for (const ParsedKey& key : live_keys_.ToParse()) {
    const Verdict verdict = Judge::Run(0, {}, {key}, {}, records);
    parsed.insert(parsed.end(), verdict.parsed.begin(), verdict.parsed.end());
  }
  return parsed;
}

bool MirrorCallbacks::CanCatchUp(const MirrorSnapshot& records) {
  if (!may_lag_ || is_validating_ || IsBusy()) return false;
  may_lag_ = live_keys_.ChangedIn(records);
  return may_lag_;
}

bool MirrorCallbacks::Register(const std::shared_ptr<LiveSlot>& live,
                               const MirrorSnapshot& published, bool from_callback) {
  if (!live_keys_.Add(live, published, is_validating_ || from_callback)) return false;
  may_lag_ |= from_callback && !live->awaits_parser;
  return true;
}

absl::Status MirrorCallbacks::CheckKeepsLiveKeys(const ProposedChange& change) const {
  absl::Status status;
  live_keys_.ForEach([&](const LiveSlot& live) {
    if (change.accept || live.own_default != nullptr) return;
    if (!std::ranges::binary_search(change.keys.deleted, live.key)) return;
    status = absl::FailedPreconditionError(
        "it deletes " + base::EscapeForMessage(live.key) +
        ", which a new process needs as a live value: add --accept if that is intended");
  });
  return status;
}

void MirrorCallbacks::ForgetLiveReads() {
  live_keys_.ForEach([](LiveSlot& live) { live.was_read = false; });
}

void MirrorCallbacks::RecordUsedKeys(TrialUse* use) const {
  if (!changed_.empty()) return use->MarkRangeUsed("", "");
  live_keys_.ForEach([use](const LiveSlot& live) {
    if (live.was_read || !live.changed.empty()) use->MarkKeyUsed(live.key);
  });
}

bool MirrorCallbacks::HasListener() const {
  bool has_one = !changed_.empty();
  live_keys_.ForEach([&](const LiveSlot& live) { has_one = has_one || !live.changed.empty(); });
  return has_one;
}

MissingLiveKey MirrorCallbacks::WorstKeyMissingIn(const MirrorSnapshot& served,
                                                  const MirrorSnapshot& head) const {
  using Outcome = MissingLiveKey::Outcome;
  MissingLiveKey worst;
  live_keys_.ForEach([&](const LiveSlot& live) {
    const Outcome outcome =
        live.own_default != nullptr ? Outcome::kUsesDefault : Outcome::kNewMachineCannotStart;
    if (outcome > worst.outcome && !served.Find(live.key) && !head.Find(live.key))
      worst = {outcome, live.key};
  });
  return worst;
}

void MirrorCallbacks::Add(Mirror::Changed changed, const MirrorSnapshot* served) {
  if (served != nullptr)
    changed(MirrorSnapshot(), VersionStore::WithoutExpired(*served, expired_until_));
  changed_.push_back(std::move(changed));
}

void MirrorCallbacks::Notify(const effect::Notify& change, const MirrorSnapshot& published,
                             int64_t expired_until) {
  if (std::exchange(has_unreported_value_, false)) {
    // This is a copy, because a callback may open another live value.
    for (const auto& live : std::vector(live_keys_.slots())) {
      if (!std::exchange(live->has_unreported_change, false)) continue;
      for (auto& callback : live->changed) callback(live->latest);
    }
  }
  const int64_t earlier = std::exchange(expired_until_, expired_until);
  if (changed_.empty() || (!change.content_changed && earlier == expired_until)) return;
  const MirrorSnapshot before =
      VersionStore::WithoutExpired(change.content_changed ? change.before : published, earlier);
  const MirrorSnapshot after = VersionStore::WithoutExpired(
      change.content_changed ? change.after : published, expired_until);
  if (!change.content_changed && before.size() == after.size()) return;
  for (Mirror::Changed& callback : changed_) callback(before, after);
}

}  // namespace holdfast::internal
