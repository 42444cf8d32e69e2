#include "client/core/quarantine.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "base/strings.h"
#include "client/versions/version_store.h"

namespace holdfast::internal {
namespace {

constexpr absl::Duration kFirstQuarantine = absl::Minutes(1);
constexpr absl::Duration kQuarantineMax = absl::Hours(1);
// A crash is forgotten if no other follows within this time. It exceeds the longest quarantine, so
// that a crash right after that is a repeat.
constexpr absl::Duration kCrashRememberedFor = absl::Hours(2);

}  // namespace

// Either a cache file, or a version that would replace `served`, which may be null.
struct Quarantine::Candidate {
  const Loaded* file = nullptr;
  const Version* version = nullptr;
  const Version* served = nullptr;

  StorePosition Position() const {
    return file != nullptr ? StorePosition{file->info.store.incarnation, file->info.revision}
                           : StorePosition{version->store.incarnation, version->revision};
  }

  std::optional<EntryView> Find(std::string_view key) const {
    return file != nullptr ? file->entries.Find(key) : version->records.Find(key);
  }

  bool Has(const Suspect& blamed) const {
    const std::optional<EntryView> at = Find(blamed.key);
    return blamed.content == (at.has_value() ? protocol::DigestOfContent(at->key, at->value)
                                             : protocol::RecordDigest());
  }

  bool IsBlamedAsAWhole(const Trial& blame) const {
    if (file == nullptr) return blame.set == VersionStore::ContentDigest(version->records);
    // The file's number does not matter, because the same records may have been written twice.
    return blame.set == file->content || (!file->good && blame.generation.has_value() &&
                                          blame.generation->digest == file->digest);
  }

  // Returns a blamed change that the data has, and that is not being served, or else null.
  const Suspect* FindBlamed(const Trial& blame) const {
    const auto found = std::ranges::find_if(blame.changes, [this](const Suspect& blamed) {
      return Has(blamed) &&
             (served == nullptr || ContentOf(served->records, blamed.key) != blamed.content);
    });
    return found != blame.changes.end() ? &*found : nullptr;
  }

  // Returns true if a blamed key has been written since the crash. A proposal or an override counts
  // as a write for as long as it is part of the data.
  bool HasLaterWrite(const DeadTrial& crash) const {
    const Trial& blame = crash.trial;
    const bool is_same_store = Position().incarnation == crash.seen.incarnation;
    // Earlier data lacks a change because it has not got there yet.
    const bool has_caught_up =
        crash.seen.revision != 0 && (!is_same_store || Position().revision >= crash.seen.revision);
    if (blame.changes.empty()) return has_caught_up && blame.set && !IsBlamedAsAWhole(blame);
    const Override* const reviewed = file == nullptr ? version->override_file() : nullptr;
    return std::ranges::any_of(blame.changes, [&](const Suspect& blamed) {
      if (reviewed != nullptr && reviewed->Names(blamed.key)) return true;
      const uint64_t written_at = Find(blamed.key).value_or(EntryView()).mod_revision;
      return has_caught_up && (!Has(blamed) || (is_same_store && written_at > crash.seen.revision));
    });
  }

  bool IsBlamedBy(const DeadTrial& crash) const {
    return (IsBlamedAsAWhole(crash.trial) || FindBlamed(crash.trial) != nullptr) &&
           !HasLaterWrite(crash);
  }
};

Quarantine::Hold Quarantine::HoldOf(const Candidate& data) const {
  Hold hold;
  absl::Duration accident_at = -absl::InfiniteDuration();
  absl::Duration doubled = kFirstQuarantine / 2;
  for (const Incident& incident : incidents_) {
    if (incident.is_lifted || !data.IsBlamedBy(incident.record)) continue;
    ++hold.crashes;
    // A proposed change is the more likely cause than the stored data, so its crash is no repeat.
    const bool had_proposal = incident.record.trial.rollout.rollout != 0;
    if (!had_proposal && incident.recorded_at >= accident_at + kRepeatAfter) {
      accident_at = incident.recorded_at;
      doubled = std::min(2 * doubled, kQuarantineMax);
    }
    const absl::Duration length = had_proposal ? kFirstQuarantine : doubled;
    if (incident.began_at + length < hold.until) continue;
    hold.until = incident.began_at + length;
    hold.length = length;
    hold.cause = &incident.record;
  }
  return hold;
}

std::optional<RejectionCause> Quarantine::Check(const Version& head, const Version& served,
                                                absl::Duration now) const {
  const Candidate data = {.version = &head, .served = &served};
  const Hold hold = HoldOf(data);
  if (hold.cause == nullptr || now >= hold.until) return std::nullopt;
  const Suspect* const blamed = data.FindBlamed(hold.cause->trial);
  const std::string key = blamed != nullptr ? blamed->key : "";
  const std::string why = fmt::format(
      "{0}a process crashed while this {1} was in probation, so the {1} is quarantined: change it, "
      "or {2}",
      key.empty() ? "" : fmt::format("\"{}\": ", base::Printable(key)),
      key.empty() ? "data" : "value",
      policy_->ignore_accept() ? "have the service mark the revision as accepted"
                               : "use `holdfastctl accept`");
  return RejectionCause{.reason = RejectionCause::Reason::kQuarantine,
                        .why = absl::FailedPreconditionError(why),
                        .until = hold.until,
                        .key = key,
                        .crash = protocol::DigestOfContent(hold.cause->path, "").low | 1U,
                        .is_short = hold.length == kFirstQuarantine};
}

int Quarantine::CrashesOn(const Loaded& file, absl::Duration now) const {
  // Older data would lack revocations, and a forked child has its data from a living parent.
  if (file.may_revoke || file.generation == 0) return 0;
  const Hold hold = HoldOf({.file = &file});
  return now < hold.until ? hold.crashes : 0;
}

std::vector<std::string> Quarantine::AddCrashes(const std::vector<DeadTrial>& crashes,
                                                absl::Time wall, absl::Duration now) {
  std::vector<std::string> expired;
  if (!policy_->quarantines() || policy_->rule() == Policy::Rule::kFailClosed) return expired;
  absl::Time next_crash = wall;
  for (const DeadTrial& crash : crashes) {
    // The process died within its probation, and before its record was found. Every successor
    // computes the same time, and a wrong clock cannot put it into the future.
    const absl::Time noted_at = crash.noted_at.value_or(wall);
    const absl::Time died_by =
        std::min({noted_at + policy_->probation(), crash.found_at.value_or(wall), wall});
    if (next_crash - died_by > kCrashRememberedFor) {
      expired.push_back(crash.path);
    } else if (crash.trial.BlamesData()) {
      next_crash = died_by;
      incidents_.push_back({crash, now - (wall - noted_at), now - (wall - died_by)});
    }
  }
  std::ranges::reverse(incidents_);
  return expired;
}

void Quarantine::BlameContentOf(const Loaded& file) {
  const Candidate data = {.file = &file};
  for (Incident& incident : incidents_) {
    DeadTrial& crash = incident.record;
    if (data.FindBlamed(crash.trial) != nullptr || !data.IsBlamedAsAWhole(crash.trial)) continue;
    crash.trial.set = file.content;
    // A process that has only started from the file knew of no later revision.
    if (crash.seen.revision == 0 && crash.trial.changes.empty()) crash.seen = data.Position();
  }
}

void Quarantine::OnAccept(std::string_view prefix, StorePosition at) {
  const auto is_covered = [&](const Suspect& blamed) { return blamed.key.starts_with(prefix); };
  for (Incident& incident : incidents_) {
    const StorePosition& seen = incident.record.seen;
    const std::vector<Suspect>& changes = incident.record.trial.changes;
    if (changes.empty() ? prefix.empty() : std::ranges::all_of(changes, is_covered))
      incident.is_lifted |= seen.incarnation != at.incarnation || seen.revision < at.revision;
  }
}

// A record whose changes were replaced stays, because it keeps the cache file that has them from
// becoming the fallback of another crash.
std::vector<std::string> Quarantine::Acquit(const Version& served, bool is_good) {
  const Candidate data = {.version = &served};
  // A cache file may be from before a restore, and a trial or an override is only temporary.
  if (!served.from_disk && served.layer == nullptr && served.trial == nullptr) {
    for (Incident& incident : incidents_) incident.is_lifted |= data.HasLaterWrite(incident.record);
  }
  const auto has = [&data](const Suspect& blamed) { return data.Has(blamed); };
  std::vector<std::string> ended;
  std::erase_if(incidents_, [&](const Incident& incident) {
    const Trial& blame = incident.record.trial;
    const bool has_all = blame.changes.empty() ? data.IsBlamedAsAWhole(blame)
                                               : std::ranges::all_of(blame.changes, has);
    const bool ends = has_all && (is_good || incident.is_lifted);
    if (ends) ended.push_back(incident.record.path);
    return ends;
  });
  return ended;
}

}  // namespace holdfast::internal
