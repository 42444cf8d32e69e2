// Compares every read, write and watch with the stores' timelines (G1, G3, G4, G5 and G8).
//
// A caller cannot always know which store has responded, so an observation is wrong only if it fits
// none of them. An observation stays unchecked if a timeline has a gap in which it might fit.
#include <fmt/ranges.h>

#include <algorithm>
#include <set>
#include <tuple>

#include "tests/simulation/data_clients.h"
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
        for (const auto& [rank, seen_at] : first_seen) {
          if (rank == 0 || use.began <= seen_at) continue;
          Judge<"G8/older-store-used-again">().Expect(
              use.newest >= rank, "{} used a newer store at {}, and an older one at {}", user,
              SecondsText(seen_at), SecondsText(use.began));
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

// A store from which a read may come. `revision` is 0 if its timeline lacks the read's revision.
struct ReadSource {
  const Store* store;
  int64_t revision;
};

bool Meets(const ObservedRead& reading, const ObservedRead::Requirement& requirement,
           const ReadSource& source) {
  if (requirement.time > source.store->abandoned_at) return false;
  if (source.revision == 0) return true;
  const Timeline& timeline = source.store->timeline;
  const auto is_current_at = [&](int64_t revision) {
    const Version* missed = timeline.NextChange(reading.range, revision);
    while (requirement.only_deletions && missed != nullptr && missed->value.has_value())
      missed = timeline.NextChange(reading.range, missed->revision);
    return missed == nullptr ||
           (missed->seen_at >= requirement.time && missed->revision > requirement.revision);
  };
  return is_current_at(source.revision) ||
         (reading.from_mirror && !reading.linearizable &&
          is_current_at(LastRevisionWithSameValues(reading, timeline, source.revision)));
}

std::vector<ReadSource> SourcesOf(const World& world, const ObservedRead& reading) {
  std::vector<ReadSource> sources;
  for (const Store& store : world.cluster.stores()) {
    if (reading.ended < store.began_at) continue;
    const int64_t revision = RevisionShown(world, reading, store.timeline);
    const bool unknown =
        reading.revision == 0
            ? !store.stops.empty() || store.timeline.HasGaps()
            : MayHaveUnseen(world, store, reading.revision, reading.began, reading.ended) ||
                  (reading.from_mirror && MirrorMayHaveUnseen(store, reading.revision));
    if (revision != 0 || unknown) sources.push_back({&store, revision});
  }
  if (!sources.empty() || reading.from_mirror) return sources;
  for (const Store& store : world.cluster.stores()) {
    const int64_t raised = store.timeline.RaisedFrom(reading.revision);
    if (reading.ended >= store.began_at && raised != reading.revision &&
        Shows(reading, store.timeline, raised)) {
      sources.push_back({&store, raised});
    }
  }
  return sources;
}

void CheckReading(const World& world, const ObservedRead& reading, StoreUses& uses) {
  const std::vector<ReadSource> sources = SourcesOf(world, reading);
  std::set<int> ranks;
  for (const ReadSource& source : sources) ranks.insert(source.store->rank);
  uses.Add(reading.user, reading.began, reading.ended, ranks);
  const auto require = [&](const ObservedRead::Requirement& requirement) {
    bool is_met = false;
    bool may_be_met = false;
    for (const ReadSource& source : sources) {
      if (Meets(reading, requirement, source)) (source.revision != 0 ? is_met : may_be_met) = true;
    }
    requirement.check.Unless(!is_met && may_be_met, kHistoryUnknown)
        .Expect(is_met, "{}; --trace lists the revisions", is_met ? "" : Describe(reading));
  };
  require({reading.from_mirror ? Judge<"G5/state-never-existed">()
                               : Judge<"G3/state-never-existed">()});
  if (sources.empty()) return;
  if (reading.linearizable) require({Judge<"G3/read-is-stale">(), reading.began});
  if (reading.age != absl::InfiniteDuration())
    require({Judge<"G4/age-is-too-small">(), reading.ended - reading.age});
  std::ranges::for_each(reading.requirements, require);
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
  bool is_stored = false;
  for (const Store& store : world.cluster.stores()) {
    is_in_newest = IsStoredAt(writing, store.timeline, writing.revision);
    is_stored = is_stored || is_in_newest;
    if (is_in_newest || MayHaveUnseen(world, store, writing.revision, writing.began, writing.ended))
      ranks.insert(store.rank);
  }
  uses.Add(writing.user, writing.began, writing.ended, ranks);
  Judge<"G1/write-is-lost">()
      .Unless(!is_stored && !ranks.empty(), kHistoryUnknown)
      .Expect(is_stored, "{} is not at its revision {}", Describe(writing), writing.revision);
  if (!ranks.empty() && !is_in_newest && world.cluster.stores().size() > 1)
    kWriteLostByRecovery.Reach();
}

// Checks a write whose response has no revision, as in Workers KV. The key must have had the
// written value at some time during the call.
void CheckEffect(const World& world, const ObservedWrite& writing) {
  CheckValuesDuring(world, Judge<"G1/write-is-lost">(), {{writing.key, writing.value}},
                    writing.began, writing.ended, Describe(writing));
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
      if (InRange(key, kData)) {
        Judge<"G1/write-is-repeated">().Expect(
            --deletions_left >= 0, "{} was deleted more often than anybody asked, at revision {}",
            key, version.revision);
      }
      continue;
    }
    const auto found = unused.extract(*version.value);
    Judge<"G1/write-is-repeated">().Expect(!found.empty(),
                                           "{} got {} again at revision {}, or nobody wrote it",
                                           key, *version.value, version.revision);
    if (found.empty()) continue;
    const ObservedWrite& writing = *found.mapped();
    if (writing.outcome == ObservedWrite::Outcome::kUnknown) kUnknownWriteApplied.Reach();
    Judge<"G1/refused-write-is-applied">()
        .Unless(writing.ended >= replaced_at && replaced_at != kNever, kBetweenStores)
        .Expect(writing.outcome != ObservedWrite::Outcome::kRejected,
                "{} failed, but is at revision {}", Describe(writing), version.revision);
    if (!writing.if_modified_at.has_value()) continue;
    const Version* const before = timeline.Find(key, version.revision - 1);
    const int64_t modified_at =
        before != nullptr && before->value.has_value() ? before->revision : 0;
    Judge<"G3/compare-is-wrong">()
        .Unless(!timeline.Knows(version.revision - 1), kHistoryUnknown)
        .Expect(writing.if_modified_at == modified_at,
                "{} took effect, but its compare did not hold", Describe(writing));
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

void CheckEvents(const World& world, const ObservedWatch& watching) {
  const auto has_previous = [](const ObservedWatch::Event& event) {
    return event.previous.has_value();
  };
  bool fits = false;
  bool may_fit = false;
  bool has_all_previous = false;
  for (const Store& store : world.cluster.stores()) {
    const Timeline& timeline = store.timeline;
    if (!timeline.HasEvents(watching.after_revision, watching.through_revision)) {
      may_fit =
          may_fit ||
          MayHaveUnseen(world, store, watching.through_revision, watching.began, watching.ended) ||
          (watching.is_of_agent && MirrorMayHaveUnseen(store, watching.through_revision)) ||
          timeline.HasGapIn(watching.after_revision, watching.through_revision);
    } else if (const auto events = EventsOf(timeline, watching);
               AreSameEvents(events, watching.events)) {
      fits = true;
      has_all_previous =
          has_all_previous || std::ranges::count_if(events, has_previous) ==
                                  std::ranges::count_if(watching.events, has_previous);
    }
  }
  const std::string what = fmt::format(
      "a watch of {} at {} delivered {} events after revision {}, up to {}", watching.range,
      watching.path, watching.events.size(), watching.after_revision, watching.through_revision);
  Judge<"G3/watch-events-are-wrong">()
      .Unless(!fits && may_fit, kHistoryUnknown)
      .Expect(fits, "{}", what);
  if (!fits || watching.events.empty()) return;
  Judge<"G3/watch-lacks-previous-value">()
      .Unless(world.compactions.Overlap(-kNever, watching.ended) ||
                  world.settings.compacts_by_time || world.settings.small_quota,
              "a compaction may have removed it")
      .Expect(has_all_previous, "{}", what);
}

void CheckWatchIsCurrent(const World& world, const ObservedWatch& watching) {
  const Store* const store = world.StoreDuring(watching.began, watching.expired_at);
  const Version* const missed =
      store == nullptr ? nullptr
                       : store->timeline.NextChange(watching.range, watching.through_revision);
  const Case check = watching.is_of_agent
                         ? WithAgentHolds(world, Judge<"G17/agent-is-behind">(), watching.range,
                                          watching.began, watching.expired_at)
                         : Judge<"G3/watch-is-silent">();
  check.Unless(!world.IsHealthy(watching.began, watching.expired_at), kDuringFault)
      .Unless(store == nullptr, kBetweenStores)
      .Expect(missed == nullptr || missed->seen_at >= watching.expired_at - kDeliveryTime,
              "a watch of {} at {} was still at revision {} at {}", watching.range, watching.path,
              watching.through_revision, SecondsText(watching.expired_at));
}

}  // namespace

void CheckValuesDuring(const World& world, const Case& check, const DesiredValues& desired,
                       Moment began, Moment ended, const std::string& call) {
  bool is_found = false;
  bool may_be_unseen = false;
  for (const Store& store : world.cluster.stores()) {
    if (ended < store.began_at || began > store.abandoned_at) continue;
    const Timeline& timeline = store.timeline;
    const int64_t first = timeline.RevisionAt(began);
    const int64_t last =
        timeline.RevisionAt(world.IsHealthy(began, ended + kWatchLag) ? ended + kWatchLag : kNever);
    for (int64_t revision = first; revision <= last && !is_found;) {
      is_found = std::ranges::all_of(desired, [&](const auto& entry) {
        return timeline.ValueAt(entry.first, revision) == entry.second;
      });
      const Version* const next = timeline.NextChange("", revision);
      revision = next != nullptr ? next->revision : last + 1;
    }
    may_be_unseen = may_be_unseen || timeline.HasGapIn(first, last) ||
                    MayHaveUnseen(world, store, timeline.last() + 1, began, ended);
  }
  check.Unless(!is_found && may_be_unseen, kHistoryUnknown)
      .Expect(is_found, "{} succeeded at {}, but the keys were not as it asked", call,
              SecondsText(ended));
}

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
    CheckEvents(world, watching);
    if (watching.expired_at != kNever) CheckWatchIsCurrent(world, watching);
  }
}

}  // namespace holdfast::simulation
