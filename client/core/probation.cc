#include "client/core/probation.h"

#include <string>
#include <utility>

#include "client/core/rollout_participant.h"
#include "client/versions/version_store.h"

namespace holdfast::internal {
namespace {

// The number of snapshots that are tracked during one probation if the data changes often.
constexpr int kCheckpoints = 10;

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
  good_ = version.records;
  // An unproven cache file has its own probation. Later changes get a separate one.
  good_is_unproven_ = has_record_ = !copy.good;
  if (!copy.good) checkpoints_.push_back({version.records, version.revision, now});
  checkpoint_build_ = version.build;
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

void Probation::SetGood(MirrorSnapshot good) {
  good_ = std::move(good);
  good_is_unproven_ = false;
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
    SetGood(std::move(checkpoints_.front().records));
    passed = checkpoints_.front().revision;
    checkpoints_.pop_front();
  }
  return passed;
}

void Probation::PassNow(const Version& served) {
  checkpoints_.clear();
  checkpoint_build_ = served.build;
  SetGood(served.records);
}

void Probation::DropCheckpoints() {
  checkpoints_.clear();
  checkpoint_build_ = 0;
}

void Probation::Clear() {
  DropCheckpoints();
  good_.reset();
  good_is_unproven_ = has_record_ = false;
}

bool Probation::IsBest(const MirrorSnapshot& set) const {
  return good_.has_value() && SameContent(*good_, set);
}

void Probation::ReplaceBest(const Version& copy) {
  good_ = copy.records;
  DropCheckpoints();
}

}  // namespace holdfast::internal
