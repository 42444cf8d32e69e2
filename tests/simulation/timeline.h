// The checkers' model of one history of the store: every version of every key, as watches have
// delivered them. A restore or a recovery begins another history. All times are the simulation's
// virtual time.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/time/time.h"

namespace holdfast::simulation {

// Maps keys to their abbreviated values.
using Values = std::map<std::string, std::string>;

// Shortens a large value to its beginning, its size and a hash. Returns a small value unchanged.
// Every value that the simulation records goes through this function.
std::string AbbreviateValue(std::string_view value);

// One version of a key.
struct Version {
  int64_t revision = 0;
  std::optional<std::string> value;  // Absent if the key was deleted.
  int64_t created = 0;               // etcd's `create_revision`.
  int64_t count = 0;                 // etcd's `version`.
  int64_t expires = 0;               // In Unix seconds, or 0 if the key does not expire.
  // When a client first saw the version. It was committed no later than that.
  absl::Duration seen_at;
  // Whether the version comes from a read of all keys, and was not seen as an event.
  bool loaded = false;

  bool SameAs(const Version& other) const {
    return revision == other.revision && value == other.value && created == other.created &&
           count == other.count && expires == other.expires;
  }
};

// All changes of one revision, or the result of a read of all keys, by key.
using Versions = std::map<std::string, Version>;

// The recorded history of one store. It has gaps where a watch had to continue from a read of all
// keys, for example after a compaction.
class Timeline {
 public:
  // Adds the events of the next revision, or compares those of an earlier revision with the
  // recorded ones. Returns a description of any contradiction, or an empty string.
  std::string Add(int64_t revision, const Versions& events);
  // Continues the timeline from a read of all keys at `revision`. The skipped revisions stay
  // unknown. `now` is the time at which the read was seen.
  void Load(int64_t revision, const Versions& all, absl::Duration now);

  // Returns the newest recorded revision, which is 1 for an empty timeline.
  int64_t last() const { return last_; }
  // Returns whether the keys at this revision are known, from events or from Load.
  bool Knows(int64_t revision) const { return revision == 1 || revisions_.contains(revision); }
  // A restored member serves its keys at a provisional revision until its first leader raises it.
  // Returns the raised revision if the timeline begins only there, and otherwise `revision`.
  int64_t RaisedFrom(int64_t revision) const;
  // Returns whether the store may have had this revision although Load has skipped it.
  bool InGap(int64_t revision) const;
  // Returns whether InGap holds for any revision after `from`, up to `to`.
  bool HasGapIn(int64_t from, int64_t to) const;
  bool HasGaps() const { return static_cast<int64_t>(revisions_.size()) != last_ - 1; }
  // Returns whether the timeline has the events of all revisions after `from`, up to `to`.
  bool HasEvents(int64_t from, int64_t to) const;
  // Returns the newest revision that was seen by that time, or 1 if there is none.
  int64_t RevisionAt(absl::Duration time) const;

  const std::map<std::string, std::vector<Version>>& keys() const { return keys_; }
  // Returns the key's versions, oldest first. The list is empty for an unknown key.
  const std::vector<Version>& VersionsOf(const std::string& key) const;
  // Returns the key's version at that revision, which may be a deletion. Returns null if the key
  // had never existed by then.
  const Version* Find(const std::string& key, int64_t revision) const;
  // Returns nullopt if the key did not exist at that revision.
  std::optional<std::string> ValueAt(const std::string& key, int64_t revision) const;
  // Returns the keys and values of `range` at that revision. A range is a prefix if it ends with a
  // slash or is empty, and otherwise a single key.
  Values ValuesAt(const std::string& range, int64_t revision) const;
  // Returns the first change in the range after that revision, or null if there is none.
  const Version* NextChange(const std::string& range, int64_t revision) const;

 private:
  struct Revision {
    absl::Duration seen_at;
    size_t events = 0;  // 0 if the revision comes from Load.
  };

  template <class Visit>
  void ForEachKey(const std::string& range, Visit visit) const;

  std::map<std::string, std::vector<Version>> keys_;
  std::map<int64_t, Revision> revisions_;
  int64_t last_ = 1;
};

// `range` is a prefix if it is empty or ends with a slash, and otherwise a single key.
bool InRange(std::string_view key, std::string_view range);

}  // namespace holdfast::simulation
