#include "client/mirror/mirror_callbacks.h"

#include <algorithm>
#include <utility>

#include "base/user_text.h"
#include "client/mirror/rollout_participant.h"
#include "client/mirror/trial_use.h"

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
  switch (source) {
    case effect::LiveSource::kUnchanged:
      break;
    case effect::LiveSource::kVerdict:
      to_notify_ = live_keys_.StoreParsed(std::exchange(parsed_, {}), records);
      break;
    case effect::LiveSource::kParseAgain:
      to_notify_ = live_keys_.StoreParsed(ParseAgain(records), records);
      break;
    case effect::LiveSource::kDefaults:
      to_notify_ = live_keys_.UseDefaults(records);
      break;
  }
}

// This runs on the scheduler's thread, because these values have been parsed before.
std::vector<Verdict::Parsed> MirrorCallbacks::ParseAgain(const MirrorSnapshot& records) {
  std::vector<Verdict::Parsed> parsed = live_keys_.TakeValuesBeforeTrial(records);
  const bool differs = live_keys_.ChangedIn(records);
  // A parser must never be called concurrently.
  may_lag_ = differs && IsBusy();
  if (!differs || may_lag_) return parsed;
  // Each parser runs separately, so that a failure does not leave the others at their trial values.
  for (const ParsedKey& key : live_keys_.ToParse()) {
    if (std::ranges::count(parsed, key.id, &Verdict::Parsed::id) > 0) continue;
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

void MirrorCallbacks::RememberBeforeTrial(const ProposedChange& change) {
  live_keys_.RememberBeforeTrial(
      [&change](std::string_view key) { return change.keys.Names(key); });
}

bool MirrorCallbacks::Register(const std::shared_ptr<LiveSlot>& live,
                               const MirrorSnapshot& published, bool from_callback) {
  if (!live_keys_.Add(live, published, is_validating_ || from_callback)) return false;
  may_lag_ |= from_callback && live->is_from_store;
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
    Outcome outcome = Outcome::kCannotRestart;
    if (live.own_default != nullptr)
      outcome = live.latest == live.own_default ? Outcome::kUsesDefault : Outcome::kKeepsValue;
    if (outcome > worst.outcome && !served.Find(live.key) && !head.Find(live.key))
      worst = {outcome, live.key};
  });
  return worst;
}

void MirrorCallbacks::Notify(const effect::Notify& change) {
  for (const auto& live : std::exchange(to_notify_, {})) {
    for (auto& callback : live->changed) callback(live->latest);
  }
  if (!change.content_changed) return;
  for (Mirror::Changed& callback : changed_) callback(change.before, change.after);
}

}  // namespace holdfast::internal
