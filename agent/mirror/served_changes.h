// ServedChanges remembers enough about the past of one mirror to bring a watch from any recent
// state to the one that reads return now (Agent W7).
//
// A client that resumes a watch names only the last revision that it has seen, called its position
// here. A record whose mod_revision is above that position shows by itself that the client lacks
// it. This class lists the keys whose last change cannot be seen in that way:
//
//   - deleted keys,
//   - keys at which an override, a trial or the defaults have appeared or disappeared,
//   - keys that have expired in stale data,
//   - keys that changed at a revision that was served before, after a crash or a restore.
//
// Each change of the served state is first described as a ServedUpdate, which the owner saves
// (agent/mirror/served_file.h) and then applies. This class does no I/O and is not thread-safe.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "absl/functional/function_ref.h"
#include "agent/mirror/position.h"
#include "client/versions/version_store.h"
#include "etcd/kv.pb.h"
#include "holdfast/entry.h"
#include "holdfast/snapshot.h"

namespace holdfast::agent {

// The memory limit for the changed keys of one mirror, which holds about 300,000 of them. Beyond
// it, the oldest are forgotten, and a watch that needs them is cancelled as compacted.
inline constexpr size_t kServedChangesBytesMax = size_t{64} << 20;
// The memory limit for the replaced records from which a difference gets its prev_kv.
inline constexpr size_t kReplacedRecordsBytesMax = size_t{16} << 20;

// What the reads of one mirror return.
struct ServedState {
  MirrorSnapshot records;  // They include any override or trial, and no expired key.
  internal::VersionInfo info;
  std::optional<MirrorSnapshot> defaults = std::nullopt;  // Set while reads return them instead.

  const MirrorSnapshot& shown() const { return defaults.has_value() ? *defaults : records; }
  // Returns true if reads of `key` return something other than the cluster's record.
  bool IsLocal(std::string_view key) const {
    return defaults.has_value() || (info.hidden != nullptr && info.hidden->contains(key)) ||
           internal::VersionStore::Hides(records, key);
  }
  // Returns true if `record` is the cluster's, and was written after `revision`. The record of a
  // trial can have any mod_revision.
  bool IsWrittenAfter(const EntryView& record, int64_t revision) const {
    return std::cmp_greater(record.mod_revision, revision) && !IsLocal(record.key);
  }
  // Returns true if an event of the cluster does not lead to what reads return.
  bool Hides(const mvccpb::Event& event) const {
    return IsLocal(event.kv().key()) &&
           (event.type() == mvccpb::Event::PUT || shown().Find(event.kv().key()).has_value());
  }
};

struct KeyChange {
  // The numbers are stored in `STEM.served`.
  enum class Kind : uint8_t {
    kEvent = 1,  // A deletion that the event buffer delivers too.
    kStore = 2,  // Any other change between two records of the cluster.
    kLocal = 3,  // A change to or from an override, a trial, a default or an expired key.
  };
  Kind kind = Kind::kStore;
  int64_t through = 0;  // A client at this position or before may lack the change.
};

// One step from a served state to the next.
struct ServedUpdate {
  struct Key {
    std::string key;
    uint64_t fingerprint = 0;  // A hash of the record that is served now, or 0 if there is none.
    std::optional<KeyChange> change = std::nullopt;  // Unset if its mod_revision shows the change.
  };
  // The revisions about which ServedChanges has information.
  struct Reach {
    Origin origin;
    int64_t revision = 0;     // The served revision.
    int64_t highest = 0;      // The highest revision that has ever been served.
    int64_t known_from = 0;   // The lowest position for which all changes are known.
    int64_t others_from = 0;  // The same for the changes that are not of Kind::kEvent.

    bool operator==(const Reach&) const = default;
  };
  Reach reach;
  std::vector<Key> keys = {};
};

class ServedChanges {
 public:
  // Orders the changes by KeyChange::through, and then by the time at which they were added. A new
  // change comes after all earlier ones.
  using Cursor = std::pair<int64_t, uint64_t>;
  struct Listed {
    std::string key;
    KeyChange::Kind kind;
  };
  using List = std::map<Cursor, Listed>;
  // Maps keys to the revision of their last DELETE event.
  using Deletions = std::map<std::string, int64_t, std::less<>>;

  explicit ServedChanges(size_t bytes_max = kServedChangesBytesMax) : bytes_max_(bytes_max) {}

  // Continues from the updates that an earlier process has saved. The next Compare then finds what
  // differs from the last state of that process.
  // REQUIRES: there is no state yet.
  void Restore(const std::vector<ServedUpdate>& saved);
  // Returns true between Restore and the first Apply.
  bool awaits_state() const { return saved_fingerprints_.has_value(); }
  // Forgets everything, including the state.
  void Clear() { *this = ServedChanges(bytes_max_); }

  // Describes the step to `next`. `deletions` has the DELETE events that lead there.
  ServedUpdate Compare(const ServedState& next, const Deletions& deletions) const;
  // Describes how the deletions in the first known `revision` make the position before it known
  // too. Go's client resumes there until it has had an event. Returns nullopt if they do not.
  std::optional<ServedUpdate> ExtendBefore(int64_t revision, const Deletions& deletions) const;
  // Makes `next` the state. `has_events` says whether the event buffer has the cluster's events for
  // this step.
  void Apply(const ServedUpdate& update, ServedState next, bool has_events);
  // Forgets the oldest changes until the rest is within the limit. Returns false if the served
  // revision itself is no longer known, in which case the owner has to call Clear.
  bool Trim();
  // Returns one update from which Restore can rebuild this object.
  ServedUpdate Export() const;

  // The state of the last Apply, or null if there was none.
  const ServedState* state() const { return state_.has_value() ? &*state_ : nullptr; }
  const ServedUpdate::Reach& reach() const { return reach_; }
  const List& list() const { return list_; }
  // Returns the change of `key`, or list().end() if it has none.
  List::const_iterator Find(std::string_view key) const;
  // Returns the cursor of a client that has the current state, and of one at `position`.
  Cursor End() const;
  Cursor At(int64_t position) const { return {std::min(position, reach_.highest), 0}; }
  // Returns the record that the last change of `key` has replaced, or null if it is not known.
  const Entry* Replaced(const std::string& key) const;

 private:
  // Calls `visit` for each key whose record in `next` differs from the one that was served last.
  void ForEachDifference(const ServedState& next,
                         absl::FunctionRef<void(std::string_view key)> visit) const;
  void ApplyChanges(const ServedUpdate& update);
  void KeepReplaced(const ServedUpdate& update, bool has_events);
  void Erase(List::const_iterator change);

  size_t bytes_max_;
  std::optional<ServedState> state_;
  std::optional<std::unordered_map<std::string, uint64_t>> saved_fingerprints_;
  ServedUpdate::Reach reach_;

  List list_;
  std::unordered_map<std::string_view, Cursor> cursors_;  // The keys point into `list_`.
  uint64_t next_number_ = 1;
  size_t bytes_ = 0;

  std::unordered_map<std::string, Entry> replaced_;
  size_t replaced_bytes_ = 0;
};

// Returns the DELETE events among `events`, up to the revision `through`.
template <class Events>
ServedChanges::Deletions DeletionsIn(const Events& events, int64_t through) {
  ServedChanges::Deletions deletions;
  for (const mvccpb::Event& event : events) {
    if (event.kv().mod_revision() > through) break;
    if (event.type() == mvccpb::Event::DELETE)
      deletions[event.kv().key()] = event.kv().mod_revision();
  }
  return deletions;
}

}  // namespace holdfast::agent
