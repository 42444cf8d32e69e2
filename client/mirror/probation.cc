#include "client/mirror/probation.h"

#include <string>
#include <utility>

#include <fmt/format.h>

#include "base/strings.h"
#include "client/versions/version_store.h"

namespace holdfast::internal {
namespace {

// A probation during which much changes is watched at so many points.
constexpr int kCheckpoints = 10;

absl::Status MarkedBad(std::string_view why) {
  return absl::FailedPreconditionError(
      fmt::format("the service has marked this data as bad, so it is quarantined: {}", why));
}

}  // namespace

void Probation::Begin(const Loaded& copy, const Version& version, absl::Duration now) {
  begun_at_ = changed_at_ = now;
  suspects_ = copy.suspects;
  suspect_set_ = copy.suspect_set;
  good_ = version.records;
  // An unproven copy is on trial by itself; what comes on top of it is another trial.
  good_on_trial_ = noted_ = !copy.good;
  if (!copy.good) on_trial_.push_back({version.records, version.revision, now});
  checkpoint_build_ = version.build;
}

absl::Status Probation::CheckSuspects(const Version& head, const Version& served) const {
  for (const Suspect& suspect : suspects_) {
    // Somebody has looked at what the operator's file names.
    if (head.file() != nullptr && head.file()->Names(suspect.key)) continue;
    if (ContentOf(head.records, suspect.key) != suspect.content) continue;
    // A deletion is no suspect while the data served does not have the key either.
    if (suspect.content == protocol::RecordDigest() && !served.records.Find(suspect.key)) continue;
    if (marked_bad_.has_value()) return MarkedBad(*marked_bad_);
    return absl::FailedPreconditionError(base::ToAbsl(
        fmt::format("\"{}\": a process crashed while this value was in probation, so the value is "
                    "quarantined: change it, or have the service mark the revision as accepted",
                    base::Printable(suspect.key))));
  }
  if (suspect_set_.has_value() && VersionStore::ContentDigest(head.records) == *suspect_set_) {
    if (marked_bad_.has_value()) return MarkedBad(*marked_bad_);
    return absl::FailedPreconditionError(
        "a process crashed while this data was in probation, so the data is quarantined: change "
        "it, or have the service mark the revision as accepted");
  }
  return absl::OkStatus();
}

std::optional<MirrorSnapshot> Probation::Quarantine(const Version& served, std::string_view why,
                                                    absl::Duration now) {
  if (!good_.has_value() || IsBest(served.records)) return std::nullopt;
  const Trial trial = NextTrial(served).value_or(Trial());
  suspects_.insert(suspects_.end(), trial.changes.begin(), trial.changes.end());
  if (trial.set.has_value()) suspect_set_ = trial.set;
  marked_bad_ = why;
  begun_at_ = now;
  StartOver();
  return good_;
}

bool Probation::ForgetSuspects() {
  marked_bad_.reset();
  const bool any = !suspects_.empty() || suspect_set_.has_value();
  suspects_.clear();
  suspect_set_.reset();
  return any;
}

bool Probation::ExpireSuspects(absl::Duration now) {
  return now - begun_at_ > kSuspectsHeldFor && ForgetSuspects();
}

std::optional<Trial> Probation::NextTrial(const Version& served) {
  // With nothing good to go back to, the next start could only refuse everything.
  if (!good_.has_value()) return std::nullopt;
  const bool same = IsBest(served.records);
  if (same && !noted_) return std::nullopt;
  Trial trial;
  if (!same) {
    // An operator's values are his own: a successor that held them back would serve what they hide.
    const Override* file = served.file();
    const size_t his = file == nullptr ? 0 : file->put.size() + file->deleted.size();
    const bool all = VersionStore::Diff(
        *good_, served.records, kSuspectKeysMax + his,
        [&](std::string_view key, const EntryView* before, const EntryView* after) {
          if (file != nullptr && file->Names(key)) return;
          // To blame a value that was only written again would quarantine the good file too.
          if (before != nullptr && after != nullptr && before->value == after->value) return;
          trial.changes.push_back(
              {std::string(key), after == nullptr ? protocol::RecordDigest()
                                                  : protocol::DigestOfContent(key, after->value)});
        });
    if (!all || trial.changes.size() > kSuspectKeysMax) {
      trial = {.set = VersionStore::ContentDigest(served.records)};
    }
  }
  noted_ = !trial.empty();
  return trial;
}

std::optional<uint64_t> Probation::Advance(const Version& served, absl::Duration now) {
  if (served.layer != nullptr || served.trial != nullptr) {
    // Other values prove nothing about the store's, whose time begins when those are gone.
    StartOver();
    return std::nullopt;
  }
  const bool due = on_trial_.empty() || now - on_trial_.back().at >= length_ / kCheckpoints;
  if (checkpoint_build_ != served.build && due) {
    checkpoint_build_ = served.build;
    on_trial_.push_back({served.records, served.revision, changed_at_});
  }
  std::optional<uint64_t> passed;
  while (!on_trial_.empty() && now - on_trial_.front().at >= length_) {
    good_ = std::move(on_trial_.front().records);
    good_on_trial_ = false;
    passed = on_trial_.front().revision;
    on_trial_.pop_front();
  }
  return passed;
}

void Probation::Pass(const Version& served) {
  on_trial_.clear();
  checkpoint_build_ = served.build;
  good_ = served.records;
  good_on_trial_ = false;
}

void Probation::StartOver() {
  on_trial_.clear();
  checkpoint_build_ = 0;
}

void Probation::Clear() {
  StartOver();
  ForgetSuspects();
  good_.reset();
  good_on_trial_ = noted_ = false;
}

bool Probation::IsBest(const MirrorSnapshot& set) const {
  return good_.has_value() && SameContent(*good_, set);
}

void Probation::Reroot(const MirrorSnapshot& copy) {
  good_ = copy;
  StartOver();
}

}  // namespace holdfast::internal
