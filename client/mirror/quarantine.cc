#include "client/mirror/quarantine.h"

#include <algorithm>
#include <set>
#include <utility>

#include <fmt/format.h>

#include "base/strings.h"
#include "client/versions/version_store.h"

namespace holdfast::internal {
namespace {

constexpr size_t kIncidentsMax = 32;
constexpr absl::Duration kNotQuarantined = -absl::InfiniteDuration();

struct Match {
  bool any = false;
  bool all = false;
  std::optional<std::string> key = {};
};

Match MatchOf(const Blame& blame, const Version& head, const Version& served) {
  if (blame.set.has_value()) {
    const bool is_same = VersionStore::ContentDigest(head.records) == *blame.set;
    return {.any = is_same, .all = is_same};
  }
  Match match = {.all = true};
  for (const Suspect& blamed : blame.changes) {
    // An operator has reviewed the keys of an override, so they are not quarantined.
    const bool is_overridden =
        head.override_file() != nullptr && head.override_file()->Names(blamed.key);
    if (is_overridden || ContentOf(head.records, blamed.key) != blamed.content) {
      match.all = false;
    } else if (blamed.content != protocol::RecordDigest() || served.records.Find(blamed.key)) {
      // A deletion counts only while the served data has the key.
      match.any = true;
      if (!match.key.has_value()) match.key = blamed.key;
    }
  }
  match.all = match.all && match.any;
  return match;
}

Blame CommonTo(const Blame& a, const Blame& b) {
  Blame common = {.set = a.set == b.set ? a.set : std::nullopt};
  for (const Suspect& blamed : a.changes) {
    if (std::ranges::count(b.changes, blamed) > 0) common.changes.push_back(blamed);
  }
  return common;
}

}  // namespace

void Quarantine::Add(Incident incident) {
  if (incidents_.size() == kIncidentsMax) incidents_.pop_front();
  incidents_.push_back(std::move(incident));
}

// The quarantine counts from the crash if the wall clock gives its time, so that a service with
// short-lived processes gets the change too. A wrong clock cannot make it start later than now.
void Quarantine::AddCrash(const Crash& crash, absl::Duration probation, absl::Duration now) {
  const absl::Duration recorded_at = now - crash.age;
  Add({.blame = crash.blame,
       .recorded_at = recorded_at,
       .rejected_from = at_once_ ? now : std::min(recorded_at + probation, now),
       .before = now,
       .crash = crash.id,
       .rollout = crash.rollout});
}

void Quarantine::AddMark(const Blame& blame, const MirrorSnapshot& served, std::string_view why,
                         absl::Duration now) {
  Add({.blame = blame,
       .recorded_at = now,
       .rejected_from = now,
       .marked_why = std::string(why),
       .marked_set = VersionStore::ContentDigest(served)});
}

bool Quarantine::NarrowMarks() {
  bool narrows = false;
  for (Incident& incident : incidents_) {
    if (!incident.marked_why.has_value() || incident.blame.set.has_value()) continue;
    incident.blame = {.set = incident.marked_set};
    narrows = true;
  }
  return narrows;
}

void Quarantine::OnDecision(std::string_view key) {
  const size_t ended = std::erase_if(incidents_, [&](const Incident& incident) {
    return incident.before <= caught_up_to_ &&
           (incident.blame.set.has_value() ||
            std::ranges::count(incident.blame.changes, key, &Suspect::key) > 0);
  });
  ended_by_decision_ |= ended > 0;
}

bool Quarantine::Clear() {
  const bool ended_by_decision = std::exchange(ended_by_decision_, false);
  return !std::exchange(incidents_, {}).empty() || ended_by_decision;
}

absl::Duration Quarantine::RejectedUntil(const Incident& incident, const Version& head,
                                         const Version& served,
                                         std::optional<std::string>* key) const {
  const Match match = MatchOf(incident.blame, head, served);
  if (!match.any) return kNotQuarantined;
  *key = match.key;
  if (at_once_ || (match.all && incident.marked_why.has_value()))
    return incident.rejected_from + kLongQuarantine;
  std::set<int64_t> rollouts;
  for (const Incident& earlier : incidents_) {
    if (earlier.recorded_at > incident.recorded_at - kRepeatAfter) continue;
    const Match repeat = MatchOf(CommonTo(earlier.blame, incident.blame), head, served);
    if (!repeat.all) continue;
    rollouts.insert({earlier.rollout, incident.rollout});
    rollouts.erase(0);
    const bool had_proposal = earlier.rollout != 0 || incident.rollout != 0;
    if (had_proposal && rollouts.size() < kRolloutsForRepeat) continue;
    *key = repeat.key;
    return incident.rejected_from + kLongQuarantine;
  }
  return incident.rejected_from + kFirstQuarantine;
}

std::optional<RejectionCause> Quarantine::Check(const Version& head, const Version& served,
                                                absl::Duration now) const {
  std::optional<RejectionCause> longest;
  for (const Incident& incident : incidents_) {
    std::optional<std::string> key;
    const absl::Duration until = RejectedUntil(incident, head, served, &key);
    if (until <= (longest.has_value() ? longest->until : now)) continue;
    const std::string why =
        incident.marked_why.has_value()
            ? "the service has marked this data as bad, so it is quarantined: " +
                  *incident.marked_why
            : fmt::format(
                  "{0}a process crashed while this {1} was in probation, so the {1} is "
                  "quarantined: change it, or have the service mark the revision as accepted",
                  key.has_value() ? fmt::format("\"{}\": ", base::Printable(*key)) : "",
                  key.has_value() ? "value" : "data");
    longest = {.reason = RejectionCause::Reason::kQuarantine,
               .why = absl::FailedPreconditionError(why),
               .until = until,
               .key = key.value_or(""),
               .crash = incident.crash,
               .is_short = until == incident.rejected_from + kFirstQuarantine};
  }
  return longest;
}

}  // namespace holdfast::internal
