#include "client/mirror/quarantine.h"

#include <algorithm>
#include <array>
#include <set>
#include <utility>

#include <fmt/format.h>

#include "base/strings.h"
#include "client/versions/version_store.h"

namespace holdfast::internal {
namespace {

constexpr size_t kIncidentsMax = 32;
// Longer than the long quarantine, so that a crash right after that is a repeat.
constexpr absl::Duration kCrashRememberedFor = absl::Hours(2);
// A proposed change is the more likely cause of a crash than the stored data. So such crashes are a
// repeat only once they have happened in this many rollouts.
constexpr size_t kRolloutsForRepeat = 3;

// The first row whose facts are all true applies.
constexpr auto kQuarantineTable = std::to_array<std::pair<unsigned, absl::Duration>>({
    {kWasOverruled, absl::ZeroDuration()},
    {kIsFirstCrashOnDecision, absl::ZeroDuration()},
    {kHasBlamedChange | kIsRepeat, kLongQuarantine},
    {kHasBlamedChange | kHasAllBlamedChanges | kIsMarkedBad, kLongQuarantine},
    {kHasBlamedChange, kFirstQuarantine},
});

bool CameBefore(const DeadTrial& record, Decision at) {
  return record.seen.incarnation != at.incarnation || record.seen.revision < at.revision;
}

}  // namespace

absl::Duration QuarantineLength(unsigned facts) {
  for (const auto& [needed, length] : kQuarantineTable) {
    if ((facts & needed) == needed) return length;
  }
  return absl::ZeroDuration();
}

// Either a cache file, or a version that would replace `served`, which may be null.
struct Quarantine::Candidate {
  const Loaded* file = nullptr;
  const Version* version = nullptr;
  const Version* served = nullptr;

  bool Has(const Suspect& blamed) const {
    if (file == nullptr) {
      // An operator has reviewed the keys of an override, so they are not quarantined.
      const Override* const reviewed = version->override_file();
      return (reviewed == nullptr || !reviewed->Names(blamed.key)) &&
             ContentOf(version->records, blamed.key) == blamed.content;
    }
    const std::optional<EntryView> at = file->entries.Find(blamed.key);
    return blamed.content == (at.has_value() ? protocol::DigestOfContent(at->key, at->value)
                                             : protocol::RecordDigest());
  }

  bool IsBlamedAsAWhole(const Trial& blame) const {
    if (file == nullptr) return blame.set == VersionStore::ContentDigest(version->records);
    // The file's number does not matter, because the same records may have been written twice.
    return blame.set == file->content || (!file->good && blame.generation.has_value() &&
                                          blame.generation->digest == file->digest);
  }

  unsigned Match(const Trial& blame, std::string* key) const {
    if (IsBlamedAsAWhole(blame)) return kHasBlamedChange | kHasAllBlamedChanges;
    const auto has = [this](const Suspect& blamed) { return Has(blamed); };
    const auto found = std::ranges::find_if(blame.changes, [&](const Suspect& blamed) {
      return has(blamed) &&
             (served == nullptr || ContentOf(served->records, blamed.key) != blamed.content);
    });
    if (found == blame.changes.end()) return 0;
    if (key != nullptr) *key = found->key;
    return kHasBlamedChange | (std::ranges::all_of(blame.changes, has) ? kHasAllBlamedChanges : 0U);
  }

  Trial CommonTo(Trial a, const Trial& b) const {
    if (IsBlamedAsAWhole(a)) return b;
    if (IsBlamedAsAWhole(b)) return a;
    std::erase_if(a.changes,
                  [&](const Suspect& one) { return std::ranges::count(b.changes, one) == 0; });
    return a;
  }
};

unsigned Quarantine::FactsOf(const Incident& incident, const Candidate& data,
                             std::string* key) const {
  const Trial& blame = incident.record.trial;
  unsigned facts = data.Match(blame, key);
  if (facts == 0) return 0;
  if (incident.was_overruled) facts |= kWasOverruled;
  if (incident.marked_why.has_value()) facts |= kIsMarkedBad;
  if (blame.decision != 0) facts |= kIsFirstCrashOnDecision;
  std::set<int64_t> rollouts;
  for (const Incident& other : incidents_) {
    const Trial& also = other.record.trial;
    const absl::Duration earlier_by = incident.recorded_at - other.recorded_at;
    if (earlier_by <= absl::ZeroDuration() && also.decision == 0 && !other.marked_why.has_value())
      facts &= ~unsigned{kIsFirstCrashOnDecision};
    if (earlier_by < kRepeatAfter || other.was_overruled) continue;
    if ((data.Match(data.CommonTo(also, blame), key) & kHasAllBlamedChanges) == 0) continue;
    rollouts.insert({also.rollout.rollout, blame.rollout.rollout});
    rollouts.erase(0);
    const bool had_proposal = also.rollout.rollout != 0 || blame.rollout.rollout != 0;
    if (!had_proposal || rollouts.size() >= kRolloutsForRepeat) facts |= kIsRepeat;
  }
  return facts;
}

std::optional<RejectionCause> Quarantine::Check(const Version& head, const Version& served,
                                                absl::Duration now) const {
  std::optional<RejectionCause> longest;
  for (const Incident& incident : incidents_) {
    std::string key;
    const absl::Duration length =
        QuarantineLength(FactsOf(incident, {.version = &head, .served = &served}, &key));
    if (incident.began_at + length <= (longest.has_value() ? longest->until : now)) continue;
    const std::string& path = incident.record.path;
    const std::string why =
        incident.marked_why.has_value()
            ? "the service has marked this data as bad, so it is quarantined: " +
                  *incident.marked_why
            : fmt::format(
                  "{0}a process crashed while this {1} was in probation, so the {1} is "
                  "quarantined: change it, or {2}",
                  key.empty() ? "" : fmt::format("\"{}\": ", base::Printable(key)),
                  key.empty() ? "data" : "value",
                  policy_->ignore_accept() ? "have the service mark the revision as accepted"
                                           : "use `holdfastctl accept`");
    longest = {.reason = RejectionCause::Reason::kQuarantine,
               .why = absl::FailedPreconditionError(why),
               .until = incident.began_at + length,
               .key = key,
               .crash = path.empty() ? 0 : protocol::DigestOfContent(path, "").low | 1U,
               .is_short = length == kFirstQuarantine};
  }
  return longest;
}

int Quarantine::CrashesOn(const Loaded& file, absl::Duration now) const {
  int crashes = 0;
  bool is_held = false;
  for (const Incident& incident : incidents_) {
    const absl::Duration length = QuarantineLength(FactsOf(incident, {.file = &file}, nullptr));
    if (length > absl::ZeroDuration()) ++crashes;
    is_held = is_held || now < incident.began_at + length;
  }
  // Older data would lack revocations, and a forked child has its data from a living parent.
  return is_held && !file.may_revoke && file.generation != 0 ? crashes : 0;
}

std::vector<std::string> Quarantine::AddCrashes(const std::vector<DeadTrial>& crashes,
                                                absl::Time wall, absl::Duration now) {
  std::vector<std::string> expired;
  if (!policy_->quarantines() || policy_->rule() == Policy::Rule::kFailClosed) return expired;
  for (const DeadTrial& crash : crashes) {
    // The process died within its probation, and before its record was found. Every successor
    // computes the same time, and a wrong clock cannot put it into the future.
    const absl::Time noted_at = crash.noted_at.value_or(wall);
    const absl::Time died_by =
        std::min({noted_at + policy_->probation(), crash.found_at.value_or(wall), wall});
    const absl::Duration age = wall - died_by;
    if (age > kCrashRememberedFor) {
      expired.push_back(crash.path);
    } else if (crash.trial.BlamesData()) {
      incidents_.push_back({crash, now - (wall - noted_at), now - age});
    }
  }
  return expired;
}

void Quarantine::AddMark(Trial blame, const MirrorSnapshot& served, Decision seen,
                         std::string_view why, absl::Duration now) {
  if (incidents_.size() >= kIncidentsMax)
    incidents_.erase(std::ranges::min_element(incidents_, {}, &Incident::recorded_at));
  const DeadTrial record = {.path = "", .trial = std::move(blame), .seen = seen};
  incidents_.push_back({record, now, now, std::string(why), VersionStore::ContentDigest(served)});
}

bool Quarantine::NarrowMarks() {
  bool narrows = false;
  for (Incident& incident : incidents_) {
    if (!incident.marked_why.has_value() || incident.record.trial.set.has_value()) continue;
    incident.record.trial = {.set = incident.marked_set};
    narrows = true;
  }
  return narrows;
}

void Quarantine::BlameContentOf(const Loaded& file) {
  const Candidate data = {.file = &file};
  for (Incident& incident : incidents_) {
    Trial& blame = incident.record.trial;
    const bool has_change = data.Match({.changes = blame.changes}, nullptr) != 0;
    if (!has_change && data.IsBlamedAsAWhole(blame)) blame.set = file.content;
  }
}

// That a change has caused a crash is a guess, which any decision overrules. Where the service has
// spoken, by MarkBad, the decision must be about a blamed key.
void Quarantine::OnDecision(std::string_view key, Decision at) {
  for (Incident& incident : incidents_) {
    const Trial& blame = incident.record.trial;
    const bool is_guess = !incident.marked_why.has_value();
    if (is_guess || blame.set || std::ranges::count(blame.changes, key, &Suspect::key) > 0)
      incident.was_overruled |= CameBefore(incident.record, at);
  }
}

void Quarantine::OnAccept(std::string_view prefix, Decision at) {
  const auto is_covered = [&](const Suspect& blamed) { return blamed.key.starts_with(prefix); };
  for (Incident& incident : incidents_) {
    const std::vector<Suspect>& changes = incident.record.trial.changes;
    if (changes.empty() ? prefix.empty() : std::ranges::all_of(changes, is_covered))
      incident.was_overruled |= CameBefore(incident.record, at);
  }
}

std::vector<std::string> Quarantine::Acquit(const Version& served, bool is_good) {
  std::vector<std::string> ended;
  std::erase_if(incidents_, [&](const Incident& incident) {
    const bool ends =
        (is_good || incident.was_overruled) &&
        (FactsOf(incident, {.version = &served}, nullptr) & kHasAllBlamedChanges) != 0;
    if (ends && !incident.record.path.empty()) ended.push_back(incident.record.path);
    return ends;
  });
  return ended;
}

}  // namespace holdfast::internal
