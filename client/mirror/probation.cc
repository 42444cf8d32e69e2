#include "client/mirror/probation.h"

#include <string>
#include <utility>

#include "client/mirror/rollout_participant.h"
#include "client/versions/version_store.h"

namespace holdfast::internal {
namespace {

// The number of snapshots that are tracked during one probation if the data changes often.
constexpr int kCheckpoints = 10;

// For this long, a service may still report errors that were caused by data it no longer has.
constexpr absl::Duration kErrorsLingerFor = absl::Minutes(1);
constexpr absl::Duration kWithdrawalWindow = absl::Seconds(10);
constexpr absl::Duration kDistrustedFor = absl::Hours(1);

Trial ChangesSince(const MirrorSnapshot& base, const Version& served) {
  // An override's values are not blamed, because a successor that quarantined them would serve the
  // values that they hide.
  const Override* file = served.override_file();
  // A crash on a proposed change is reported to its rollout, which decides what it means.
  const Override* proposed = served.trial != nullptr ? &served.trial->keys : nullptr;
  const Override* overlay = file != nullptr ? file : proposed;
  const size_t overridden = overlay == nullptr ? 0 : overlay->put.size() + overlay->deleted.size();
  Trial trial;
  const bool all = VersionStore::Diff(
      base, served.records, kBlamedKeysMax + overridden,
      [&](std::string_view key, const EntryView* before, const EntryView* after) {
        if (file != nullptr && file->Names(key)) return;
        if (proposed != nullptr && proposed->Names(key)) return;
        // A key that was rewritten with the same value is not blamed, because that would quarantine
        // the good cache file too.
        if (before != nullptr && after != nullptr && before->value == after->value) return;
        trial.changes.push_back(
            {std::string(key), after == nullptr ? protocol::RecordDigest()
                                                : protocol::DigestOfContent(key, after->value)});
      });
  if (all && trial.changes.size() <= kBlamedKeysMax) return trial;
  return {.set = VersionStore::ContentDigest(served.records)};
}

}  // namespace

void Probation::Begin(const Loaded& copy, const Version& version, absl::Duration now) {
  changed_at_ = now;
  RenewBest(version);
  // An unproven cache file has its own probation. Later changes get a separate one.
  good_is_unproven_ = has_record_ = !copy.good;
  if (!copy.good) checkpoints_.push_back({version.records, version.revision, now});
  checkpoint_build_ = version.build;
}

std::optional<Probation::Fallback> Probation::GoBack(const Version& served, absl::Duration now,
                                                     Trial* blame) {
  if (!good_.has_value() || now < distrusted_until_ || served.last_decision != seen_decision_)
    return std::nullopt;
  Fallback target = decided_.has_value() ? Fallback{*decided_, decided_->revision()}
                                         : Fallback{*good_, good_revision_};
  if (target.revision == 0 || SameContent(target.records, served.records)) return std::nullopt;
  *blame = ChangesSince(target.records, served);
  DropCheckpoints();
  return target;
}

void Probation::NoteWithdrawal(absl::Duration now) {
  changed_at_ = withdrawn_at_ = now;
  withdrawal_window_end_ = now + kWithdrawalWindow;
}

bool Probation::DistrustBest(absl::Duration now) {
  const bool follows_withdrawal = now < withdrawn_at_ + kErrorsLingerFor;
  // Only data that has passed its probation is presumed not to cause the errors that linger.
  if (follows_withdrawal && changed_at_ == withdrawn_at_ && !good_is_unproven_) return false;
  // Such a mark may be about the previous data, so it counts only while the marks continue.
  const bool is_doubtful = follows_withdrawal || now < distrusted_replaced_at_ + kErrorsLingerFor ||
                           (decided_.has_value() && now < changed_at_ + kErrorsLingerFor);
  marked_at_ = now;
  distrusted_until_ = now + (is_doubtful ? kErrorsLingerFor : kDistrustedFor);
  return !follows_withdrawal;
}

void Probation::ProlongDistrust(absl::Duration now) {
  if (now < distrusted_until_)
    distrusted_until_ = std::max(distrusted_until_, now + kErrorsLingerFor);
}

void Probation::NoteServed(const Version& served) {
  // The mirror must never return to the values of an override or a trial, so a decision is recorded
  // only after they end.
  if (served.layer != nullptr || served.trial != nullptr) return;
  if (std::exchange(seen_decision_, served.last_decision) == served.last_decision) return;
  decided_ = served.last_decision != 0 ? std::optional(served.records) : std::nullopt;
}

std::optional<Trial> Probation::NextRecord(const Version& served) {
  // Without good data to go back to, a record could only make the next start reject everything.
  if (!good_.has_value()) return std::nullopt;
  const bool blames_nothing =
      cause_of_hang_.has_value() ? cause_of_hang_->empty() : IsBest(served.records);
  if (blames_nothing && !has_record_) return std::nullopt;
  Trial trial = cause_of_hang_.value_or(Trial());
  if (!blames_nothing && trial.empty()) trial = ChangesSince(*good_, served);
  has_record_ = !trial.empty();
  return trial;
}

bool Probation::NoteHang(const Version& served, bool hangs, absl::Duration last_heartbeat) {
  if (hangs == cause_of_hang_.has_value()) return false;
  if (!hangs) {
    cause_of_hang_.reset();
  } else if (served.trial != nullptr || !good_.has_value()) {
    cause_of_hang_.emplace();  // The rollout decides what a hang on its change means.
  } else if (good_is_unproven_ && last_heartbeat < first_change_at_) {
    // It has not got past the unproven cache file that it started from.
    cause_of_hang_ = Trial{.set = VersionStore::ContentDigest(*good_)};
  } else {
    cause_of_hang_ = ChangesSince(*good_, served);
  }
  return true;
}

void Probation::SetGood(MirrorSnapshot good, uint64_t revision) {
  if (decided_.has_value() && decided_->revision() <= revision) decided_.reset();
  good_is_unproven_ = false;
  if (IsBest(good) && revision < good_revision_) return;  // RenewBest has seen it since.
  good_ = std::move(good);
  good_revision_ = revision;
}

std::optional<uint64_t> Probation::Advance(const Version& served, absl::Duration now) {
  if (served.layer != nullptr || served.trial != nullptr) {
    // Serving other values proves nothing about the store's, whose probation begins when the
    // override or the trial ends.
    DropCheckpoints();
    return std::nullopt;
  }
  const bool due = checkpoints_.empty() || now - checkpoints_.back().at >= length_ / kCheckpoints;
  if (checkpoint_build_ != served.build && due) {
    checkpoint_build_ = served.build;
    checkpoints_.push_back({served.records, served.revision, changed_at_});
  }
  std::optional<uint64_t> passed;
  while (!checkpoints_.empty() && now - checkpoints_.front().at >= length_) {
    if (now < distrusted_until_ && !IsBest(checkpoints_.front().records)) {
      distrusted_until_ = marked_at_ + kErrorsLingerFor;
      distrusted_replaced_at_ = now;
    }
    SetGood(std::move(checkpoints_.front().records), checkpoints_.front().revision);
    passed = checkpoints_.front().revision;
    checkpoints_.pop_front();
  }
  return passed;
}

void Probation::PassNow(const Version& served) {
  distrusted_until_ = -absl::InfiniteDuration();
  checkpoints_.clear();
  checkpoint_build_ = served.build;
  SetGood(served.records, served.revision);
}

void Probation::DropCheckpoints() {
  checkpoints_.clear();
  checkpoint_build_ = 0;
}

void Probation::LeaveHistory() {
  DropCheckpoints();
  good_revision_ = 0;
}

void Probation::Clear() {
  LeaveHistory();
  good_.reset();
  decided_.reset();
  good_is_unproven_ = has_record_ = false;
}

bool Probation::IsBest(const MirrorSnapshot& set) const {
  return good_.has_value() && SameContent(*good_, set);
}

void Probation::RenewBest(const Version& served) {
  good_ = served.records;
  // With an override or a trial, the store has other content at this revision.
  if (served.layer == nullptr && served.trial == nullptr) good_revision_ = served.revision;
}

void Probation::ReplaceBest(const Version& copy) {
  RenewBest(copy);
  decided_.reset();
  DropCheckpoints();
}

}  // namespace holdfast::internal
