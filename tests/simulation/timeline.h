// The checkers' model of one store: every version of every key, as watches have shown them.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/time/time.h"

namespace holdfast::simulation {

using Values = std::map<std::string, std::string>;

// Shortens a large value to its beginning and a hash. Everything that is recorded goes through it.
std::string Brief(std::string_view value);

struct Version {
  int64_t revision = 0;
  std::optional<std::string> value;  // Absent: the key was deleted.
  int64_t created = 0;
  int64_t count = 0;  // etcd's `version`.
  int64_t expires = 0;
  // When a caller first saw it. It was committed no later than that.
  absl::Duration seen_at;
  // It comes from a full read, and was not seen as an event.
  bool loaded = false;

  bool SameAs(const Version& other) const {
    return revision == other.revision && value == other.value && created == other.created &&
           count == other.count && expires == other.expires;
  }
};

// All changes of one revision, or all keys of a full read.
using Versions = std::map<std::string, Version>;

class Timeline {
 public:
  // Takes the events of the next revision, or compares them with those that it has. Returns what
  // contradicts the earlier ones, or nothing.
  std::string Add(int64_t revision, const Versions& events);
  // Continues from a full read. The revisions that it skips stay unknown.
  void Load(int64_t revision, const Versions& all, absl::Duration now);

  int64_t last() const { return last_; }
  bool Knows(int64_t revision) const { return revision == 1 || revisions_.contains(revision); }
  // Whether the store may have had this revision, which a full read has skipped.
  bool InGap(int64_t revision) const;
  // The same for any revision after `from`, up to `to`.
  bool HasGapIn(int64_t from, int64_t to) const;
  bool HasGaps() const { return static_cast<int64_t>(revisions_.size()) != last_ - 1; }
  // Whether it has the events of all revisions after `from`, up to `to`.
  bool HasEvents(int64_t from, int64_t to) const;
  // The newest revision that was seen by then.
  int64_t RevisionAt(absl::Duration time) const;

  const std::map<std::string, std::vector<Version>>& keys() const { return keys_; }
  const std::vector<Version>& VersionsOf(const std::string& key) const;
  // The version in force, which may be a deletion. Null if the key had never existed.
  const Version* Find(const std::string& key, int64_t revision) const;
  std::optional<std::string> ValueAt(const std::string& key, int64_t revision) const;
  // A range is one key, or every key with that prefix if it ends with a slash or is empty.
  Values ValuesAt(const std::string& range, int64_t revision) const;
  // The first change in the range after that revision. Null if there is none.
  const Version* NextChange(const std::string& range, int64_t revision) const;

 private:
  struct Revision {
    absl::Duration seen_at;
    size_t events = 0;  // 0: it was loaded.
  };

  template <class Visit>
  void ForEachKey(const std::string& range, Visit visit) const;

  std::map<std::string, std::vector<Version>> keys_;
  std::map<int64_t, Revision> revisions_;
  int64_t last_ = 1;
};

bool InRange(std::string_view key, std::string_view range);

}  // namespace holdfast::simulation
