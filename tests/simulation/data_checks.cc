// Compares every read, write and watch with the stores' timelines (G1, G3, G4, G5 and G8).
//
// A caller cannot always know which store has responded, so an observation is wrong only if it fits
// none of them. An observation stays unchecked if a timeline has a gap in which it might fit.
#include <fmt/ranges.h>

#include <algorithm>
#include <set>
#include <tuple>

#include "tests/simulation/steps.h"
#include "tests/simulation/world.h"

namespace holdfast::simulation {
namespace {

// For this long before a store stops, calls may have seen revisions that its timeline lacks. With
// faults, the members that had the last revisions may have been down for much longer.
constexpr absl::Duration kUnseenTime = absl::Seconds(5);
constexpr absl::Duration kUnseenTimeWithFaults = absl::Seconds(60);
// A mirror may keep serving a revision that is at most this far beyond the timeline.
constexpr int64_t kUnseenRevisionsMax = 3;
constexpr absl::Duration kWatchLag = absl::Seconds(1);

const State kUnknownWriteApplied("a write with an unknown outcome has taken effect");
const State kWriteLostByRecovery("a recovery loses an acknowledged write");

// Returns whether a call from `began` to `ended` may have seen a revision that the store's timeline
// lacks.
bool MayHaveUnseen(const World& world, const Store& store, int64_t revision, Moment began,
                   Moment ended) {
  if (ended < store.began_at) return false;
  if (revision <= store.timeline.last())
    return began <= store.abandoned_at && store.timeline.InGap(revision);
  if (store.abandoned_at == kNever && !world.history_is_complete) return true;
  return std::ranges::any_of(store.stops, [&](Moment stop) {
    const bool had_faults = world.faults.Overlap(stop - kUnseenTimeWithFaults, stop);
    return began <= stop && ended >= stop - (had_faults ? kUnseenTimeWithFaults : kUnseenTime);
  });
}

bool MirrorMayHaveUnseen(const Store& store, int64_t revision) {
  const int64_t last = store.timeline.last();
  return revision > last ? !store.stops.empty() && revision <= last + kUnseenRevisionsMax
                         : store.timeline.InGap(revision);
}

// Remembers which stores each user has certainly used, and reports a return to an older one (G8).
class StoreUses {
 public:
  // `ranks` holds the ranks of all stores that the observation fits.
  void Add(const std::string& user, Moment began, Moment ended, const std::set<int>& ranks) {
    if (!user.empty() && !ranks.empty())
      uses_[user].push_back({began, ended, *ranks.begin(), *ranks.rbegin()});
  }

  void Check() const {
    for (const auto& [user, uses] : uses_) {
      std::map<int, Moment> first_seen;
      for (const Use& use : uses) {
        Moment& seen = first_seen.try_emplace(use.oldest, kNever).first->second;
        seen = std::min(seen, use.ended);
      }
      for (const Use& use : uses) {
        for (auto newer = first_seen.upper_bound(use.newest); newer != first_seen.end(); ++newer) {
          if (use.began <= newer->second) continue;
          ReportViolation("G8/older-store-used-again",
                          "{} used a newer store at {}, and an older one at {}", user,
                          SecondsText(newer->second), SecondsText(use.began));
        }
      }
    }
  }

 private:
  struct Use {
    Moment began;
    Moment ended;
    int oldest;
    int newest;
  };
  std::map<std::string, std::vector<Use>> uses_;
};

std::string Describe(const ObservedRead& reading) {
  return fmt::format("a read of {} by {} at {} showed {} at revision {}", reading.range,
                     reading.path, SecondsText(reading.ended), reading.values, reading.revision);
}

bool Shows(const ObservedRead& reading, const Timeline& timeline, int64_t revision) {
  Values expected = timeline.ValuesAt(reading.range, revision);
  Values shown = reading.values;
  for (const std::string& key : reading.marked) {
    expected.erase(key);
    shown.erase(key);
  }
  return expected == shown;
}

// Returns the newest revision of this store whose state the read may show, or 0.
int64_t RevisionShown(const World& world, const ObservedRead& reading, const Timeline& timeline) {
  if (reading.revision != 0) {
    return timeline.Knows(reading.revision) && Shows(reading, timeline, reading.revision)
               ? reading.revision
               : 0;
  }
  const std::vector<Version>& versions = timeline.VersionsOf(reading.range);
  for (auto version = versions.rbegin(); version != versions.rend(); ++version) {
    const bool is_later = version->seen_at > reading.ended + kWatchLag &&
                          world.IsHealthy(reading.began, version->seen_at);
    if (!is_later && Shows(reading, timeline, version->revision)) return version->revision;
  }
  return reading.values.empty() ? 1 : 0;
}

// Returns the last revision, from `revision` to the end of the read, that has the values which the
// read shows. A mirror's disk cache stays current when the store returns to the same values.
int64_t LastRevisionWithSameValues(const ObservedRead& reading, const Timeline& timeline,
                                   int64_t revision) {
  for (const Version* change = timeline.NextChange(reading.range, revision);
       change != nullptr && change->seen_at <= reading.ended;
       change = timeline.NextChange(reading.range, change->revision)) {
    if (Shows(reading, timeline, change->revision)) revision = change->revision;
  }
  return revision;
}

// Returns the first requirement that the read does not meet, assuming that it comes from this
// store. `revision` is 0 if the timeline lacks the read's revision.
std::optional<ObservedRead::Requirement> UnmetRequirement(const ObservedRead& reading,
                                                          const Store& store, int64_t revision) {
  std::vector<ObservedRead::Requirement> requirements = reading.requirements;
  requirements.insert(requirements.begin(),
                      {.violation = "G4/age-is-too-small", .time = reading.ended - reading.age});
  if (reading.linearizable)
    requirements.insert(requirements.begin(),
                        {.violation = "G3/read-is-stale", .time = reading.began});
  for (const ObservedRead::Requirement& requirement : requirements) {
    const Version* missed =
        revision == 0 ? nullptr : store.timeline.NextChange(reading.range, revision);
    while (requirement.only_deletions && missed != nullptr && missed->value.has_value())
      missed = store.timeline.NextChange(reading.range, missed->revision);
    if (requirement.time > store.abandoned_at) return requirement;
    if (missed != nullptr &&
        (missed->seen_at < requirement.time || missed->revision <= requirement.revision))
      return requirement;
  }
  return std::nullopt;
}

void CheckReading(const World& world, const ObservedRead& reading, StoreUses& uses) {
  std::set<int> ranks;
  std::optional<ObservedRead::Requirement> unmet;
  bool fits = false;
  for (const Store& store : world.cluster.stores()) {
    if (reading.ended < store.began_at) continue;
    const int64_t revision = RevisionShown(world, reading, store.timeline);
    const bool unknown =
        reading.revision == 0
            ? world.cluster.stores().size() > 1 || store.timeline.HasGaps()
            : MayHaveUnseen(world, store, reading.revision, reading.began, reading.ended) ||
                  (reading.from_mirror && MirrorMayHaveUnseen(store, reading.revision));
    if (revision == 0 && !unknown) continue;
    ranks.insert(store.rank);
    auto requirement = UnmetRequirement(reading, store, revision);
    if (requirement.has_value() && revision != 0 && reading.from_mirror && !reading.linearizable) {
      requirement = UnmetRequirement(reading, store,
                                     LastRevisionWithSameValues(reading, store.timeline, revision));
    }
    if (requirement.has_value()) unmet = requirement;
    fits = fits || !requirement.has_value();
  }
  uses.Add(reading.user, reading.began, reading.ended, ranks);
  if (fits) return;
  if (!unmet.has_value()) {
    return ReportViolation(
        reading.from_mirror ? "G5/state-never-existed" : "G3/state-never-existed", "{}",
        Describe(reading));
  }
  ReportViolation(unmet->violation, "{}. It had to show the changes up to {}, which --trace lists",
                  Describe(reading),
                  unmet->revision != 0 ? fmt::format("revision {}", unmet->revision)
                                       : SecondsText(unmet->time));
}

std::string Describe(const ObservedWrite& writing) {
  return fmt::format("the write of {} to {} from {} to {}", writing.value.value_or("nothing"),
                     writing.key, SecondsText(writing.began), SecondsText(writing.ended));
}

bool IsStoredAt(const ObservedWrite& writing, const Timeline& timeline, int64_t revision) {
  const Version* const version = timeline.Find(writing.key, revision);
  return version != nullptr && version->revision == revision && version->value == writing.value;
}

void CheckAcknowledged(const World& world, const ObservedWrite& writing, StoreUses& uses) {
  std::set<int> ranks;
  bool is_in_newest = false;
  for (const Store& store : world.cluster.stores()) {
    is_in_newest = IsStoredAt(writing, store.timeline, writing.revision);
    if (is_in_newest || MayHaveUnseen(world, store, writing.revision, writing.began, writing.ended))
      ranks.insert(store.rank);
  }
  uses.Add(writing.user, writing.began, writing.ended, ranks);
  if (ranks.empty())
    ReportViolation("G1/write-is-lost", "{} is not at its revision {}", Describe(writing),
                    writing.revision);
  if (!ranks.empty() && !is_in_newest && world.cluster.stores().size() > 1)
    kWriteLostByRecovery.Reach();
}

// Checks a write whose response has no revision, as in Workers KV. The key must have had the
// written value at some time during the call.
void CheckEffect(const World& world, const ObservedWrite& writing) {
  const Timeline& timeline = world.cluster.stores().front().timeline;
  if (world.cluster.stores().size() > 1 || timeline.HasGaps()) return;
  const int64_t last = timeline.RevisionAt(
      world.IsHealthy(writing.began, writing.ended) ? writing.ended + kWatchLag : kNever);
  for (int64_t revision = timeline.RevisionAt(writing.began); revision <= last; ++revision) {
    if (timeline.ValueAt(writing.key, revision) == writing.value) return;
  }
  ReportViolation("G1/write-is-lost", "{} has had no effect", Describe(writing));
}

// Checks the versions of one key against the writes that may have caused them. A rejection after
// `replaced_at` may come from the next store, so it proves nothing about this one.
void CheckVersions(const Timeline& timeline, Moment replaced_at, const std::string& key,
                   const std::vector<const ObservedWrite*>& writes) {
  std::map<std::string, const ObservedWrite*> unused;
  int64_t deletions_left = 0;
  for (const ObservedWrite* writing : writes) {
    if (writing->value.has_value()) unused[*writing->value] = writing;
    if (!writing->value.has_value() && writing->outcome != ObservedWrite::Outcome::kRejected)
      ++deletions_left;
  }
  for (const Version& version : timeline.VersionsOf(key)) {
    if (!version.value.has_value()) {
      if (InRange(key, kData) && --deletions_left < 0) {
        ReportViolation("G1/write-is-repeated",
                        "{} was deleted more often than anybody asked, at revision {}", key,
                        version.revision);
      }
      continue;
    }
    const auto found = unused.extract(*version.value);
    if (found.empty()) {
      ReportViolation("G1/write-is-repeated", "{} got {} again at revision {}, or nobody wrote it",
                      key, *version.value, version.revision);
      continue;
    }
    const ObservedWrite& writing = *found.mapped();
    if (writing.outcome == ObservedWrite::Outcome::kUnknown) kUnknownWriteApplied.Reach();
    if (writing.outcome == ObservedWrite::Outcome::kRejected && writing.ended < replaced_at) {
      ReportViolation("G1/refused-write-is-applied", "{} failed, but is at revision {}",
                      Describe(writing), version.revision);
    }
    if (!writing.if_modified_at.has_value() || !timeline.Knows(version.revision - 1)) continue;
    const Version* const before = timeline.Find(key, version.revision - 1);
    if (*writing.if_modified_at !=
        (before != nullptr && before->value.has_value() ? before->revision : 0)) {
      ReportViolation("G3/compare-is-wrong", "{} took effect, but its compare did not hold",
                      Describe(writing));
    }
  }
}

std::vector<ObservedWatch::Event> EventsOf(const Timeline& timeline,
                                           const ObservedWatch& watching) {
  std::vector<ObservedWatch::Event> events;
  for (const auto& [key, versions] : timeline.keys()) {
    if (!InRange(key, watching.range)) continue;
    for (const Version& version : versions) {
      if (version.revision <= watching.after_revision ||
          version.revision > watching.through_revision)
        continue;
      events.push_back(
          {version.revision, key, version.value, timeline.ValueAt(key, version.revision - 1)});
    }
  }
  std::ranges::stable_sort(events, {}, &ObservedWatch::Event::revision);
  return events;
}

// etcd leaves out the previous value if a compaction has removed it.
bool AreSameEvents(const std::vector<ObservedWatch::Event>& expected,
                   std::vector<ObservedWatch::Event> seen) {
  if (!std::ranges::is_sorted(seen, {}, &ObservedWatch::Event::revision)) return false;
  std::ranges::sort(seen, {},
                    [](const auto& event) { return std::tie(event.revision, event.key); });
  return std::ranges::equal(expected, seen,
                            [](ObservedWatch::Event wanted, const ObservedWatch::Event& got) {
                              if (!got.previous.has_value()) wanted.previous.reset();
                              return wanted == got;
                            });
}

}  // namespace

void CheckReads(const World& world) {
  StoreUses uses;
  for (const ObservedRead& reading : world.seen.reads) CheckReading(world, reading, uses);
  for (const ObservedWrite& writing : world.seen.writes) {
    if (writing.outcome != ObservedWrite::Outcome::kDone) continue;
    writing.revision == 0 ? CheckEffect(world, writing) : CheckAcknowledged(world, writing, uses);
  }
  uses.Check();
}

void CheckWrites(const World& world) {
  std::map<std::string, std::vector<const ObservedWrite*>> by_key;
  for (const ObservedWrite& writing : world.seen.writes) by_key[writing.key].push_back(&writing);
  const auto& stores = world.cluster.stores();
  for (auto store = stores.begin(); store != stores.end(); ++store) {
    const Moment replaced_at =
        std::next(store) != stores.end() ? std::next(store)->began_at : kNever;
    for (const auto& [key, writes] : by_key)
      CheckVersions(store->timeline, replaced_at, key, writes);
  }
}

void CheckWatches(const World& world) {
  for (const ObservedWatch& watching : world.seen.watches) {
    if (watching.after_revision == 0) continue;
    const auto fits = [&](const Store& store) {
      const Timeline& timeline = store.timeline;
      if (!timeline.HasEvents(watching.after_revision, watching.through_revision)) {
        return MayHaveUnseen(world, store, watching.through_revision, watching.began,
                             watching.ended) ||
               (watching.is_of_agent && MirrorMayHaveUnseen(store, watching.through_revision)) ||
               timeline.HasGapIn(watching.after_revision, watching.through_revision);
      }
      return AreSameEvents(EventsOf(timeline, watching), watching.events);
    };
    if (std::ranges::none_of(world.cluster.stores(), fits)) {
      ReportViolation("G3/watch-events-are-wrong",
                      "a watch of {} at {} delivered {} events after revision {}, up to {}",
                      watching.range, watching.path, watching.events.size(),
                      watching.after_revision, watching.through_revision);
    }
    if (world.cluster.stores().size() > 1) continue;
    const Version* const missed = world.cluster.stores().front().timeline.NextChange(
        watching.range, watching.through_revision);
    if (missed != nullptr && missed->seen_at < watching.current_at) {
      ReportViolation("G3/watch-is-silent", "a watch of {} at {} has not delivered revision {}",
                      watching.range, watching.path, missed->revision);
    }
  }
}

}  // namespace holdfast::simulation
