// Tracks the changes that a mirror (a client's in-memory copy of a prefix) rejects for a while,
// because they may have crashed an earlier process or because the service has called MarkBad on
// them. Each such incident blames all changes that were in probation, which means that they had
// been served only briefly. Most of them may be harmless, so a wrong guess has to be cheap:
//
// - For a minute after an incident, each of its changes is rejected.
// - For an hour after MarkBad, data that has all of its changes is rejected.
// - For an hour after a repeat, data that has all changes common to both incidents is rejected.
// - A later decision (a push, a revert, a rollback or an undo) about one of its keys ends all this.
//
// A decision is a write that deliberately corrects the data, and a push is an emergency write that
// bypasses a staged rollout. The class has no clock, thread or file, and is not thread-safe.
#pragma once

#include <algorithm>
#include <deque>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/time/time.h"
#include "client/disk/last_good.h"
#include "client/mirror/rejection_cause.h"
#include "client/mirror/version.h"

namespace holdfast::internal {

// How long changes are rejected after MarkBad or a repeat. A repeat is an incident that blames some
// of the same changes as one that was recorded at least kRepeatAfter (55 seconds) earlier.
// Crashes on proposed changes count only once they are from kRolloutsForRepeat (3) rollouts.
inline constexpr absl::Duration kLongQuarantine = absl::Hours(1);

// All times are from one monotonic clock. Only the newest 32 incidents are kept.
class Quarantine {
 public:
  // With `at_once`, each change of an incident is rejected for an hour from when it is added.
  explicit Quarantine(bool at_once) : at_once_(at_once) {}

  // Adds the crash of an earlier process, which left a record of its changes in probation
  // `crash.age` ago. `probation` is how long a change stays in probation. Unless `at_once` is set,
  // the quarantine counts from `probation` after that record, or from `now` if that is earlier.
  void AddCrash(const Crash& crash, absl::Duration probation, absl::Duration now);
  // Adds a MarkBad. `served` is the data that the service has marked, and `blame` is how it differs
  // from the good data. `why` is the service's reason, which the rejection quotes.
  void AddMark(const Blame& blame, const MirrorSnapshot& served, std::string_view why,
               absl::Duration now);
  // Call this when going back to the last good data has not helped. Each MarkBad added so far then
  // rejects only the exact snapshot that was marked. Later ones are not affected. Returns false if
  // that changes nothing.
  bool NarrowMarks();
  // Records that the mirror has received every change that was made before this time. A decision
  // ends the incident of a crash only once this time has reached the `now` of its AddCrash, because
  // an earlier decision may have caused the crash.
  void NoteCaughtUpTo(absl::Duration time) { caught_up_to_ = std::max(caught_up_to_, time); }
  // Ends the incidents that blame this key, because a decision has changed it. An incident that
  // blames a whole snapshot counts as blaming every key.
  void OnDecision(std::string_view key);
  // Ends all incidents. Returns false if there has been none since the last call.
  bool Clear();

  // Returns why `head`, the newest data received, must be rejected, or nullopt if it may pass.
  // `served` is the data that readers get now. A blamed deletion counts only while it has the key.
  std::optional<RejectionCause> Check(const Version& head, const Version& served,
                                      absl::Duration now) const;

 private:
  struct Incident {
    Blame blame;
    // When the process recorded the changes, some time before the incident.
    absl::Duration recorded_at;
    absl::Duration rejected_from;
    // A decision that arrives before the mirror has caught up to this time may have caused the
    // crash, so it does not end the incident.
    absl::Duration before = -absl::InfiniteDuration();
    uint64_t crash = 0;
    int64_t rollout = 0;
    std::optional<std::string> marked_why = {};  // Absent for a crash.
    protocol::RecordDigest marked_set = {};
  };

  void Add(Incident incident);
  // Returns when this incident stops rejecting `head`, which may be in the past. `key` receives a
  // key to blame.
  absl::Duration RejectedUntil(const Incident& incident, const Version& head, const Version& served,
                               std::optional<std::string>* key) const;

  const bool at_once_;
  std::deque<Incident> incidents_;
  bool ended_by_decision_ = false;
  absl::Duration caught_up_to_ = -absl::InfiniteDuration();
};

}  // namespace holdfast::internal
