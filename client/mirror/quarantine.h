// Decides which data a mirror (a client's in-memory copy of a prefix) holds back for a while,
// because it may have crashed an earlier process or because the service has called MarkBad on it.
// Each such incident blames all changes that were in probation, which means that they had been
// served only briefly. One list of incidents and one table apply to cache files, updates and
// trials.
//
// A decision is a write that deliberately corrects the data: a push, a revert, a rollback or an
// undo. Nothing here has a clock, a thread or a file, or is thread-safe.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/time/time.h"
#include "client/disk/last_good.h"
#include "client/mirror/rejection_cause.h"
#include "client/mirror/version.h"
#include "holdfast/policy.h"

namespace holdfast::internal {

inline constexpr absl::Duration kFirstQuarantine = absl::Minutes(1);
inline constexpr absl::Duration kLongQuarantine = absl::Hours(1);

// The facts about one incident and one snapshot, as bits.
enum QuarantineFact : unsigned {
  kHasBlamedChange = 1U << 0U,  // The snapshot has a blamed change that is not being served.
  kHasAllBlamedChanges = 1U << 1U,
  kWasOverruled = 1U << 2U,  // An approval or a decision has followed the incident.
  kIsFirstCrashOnDecision = 1U << 3U,
  kIsMarkedBad = 1U << 4U,
  kIsRepeat = 1U << 5U,  // The snapshot has all that this and an earlier incident blame in common.
};

// Returns how long the incident holds the snapshot back.
absl::Duration QuarantineLength(unsigned facts);

// Each `now` is from one monotonic clock. Methods that end incidents return the paths of the
// records that the caller must remove.
class Quarantine {
 public:
  // `policy` must outlive this object.
  explicit Quarantine(const Policy* policy) : policy_(policy) {}

  // Adds the crashes of earlier processes, except those that are too old to matter. `wall` is `now`
  // by the wall clock.
  std::vector<std::string> AddCrashes(const std::vector<DeadTrial>& crashes, absl::Time wall,
                                      absl::Duration now);
  // Adds a MarkBad of `served`. `blame` is how that differs from the good data, and `seen` is the
  // newest revision that the mirror knows of.
  void AddMark(Trial blame, const MirrorSnapshot& served, Decision seen, std::string_view why,
               absl::Duration now);
  // Replaces the incidents by the marks of `other`, which are recorded nowhere else.
  void CopyMarksOf(const Quarantine& other) {
    incidents_ = other.incidents_;
    std::erase_if(incidents_, [](const Incident& one) { return !one.marked_why.has_value(); });
  }
  // Call this when going back to the last good data has not helped. Each MarkBad added so far then
  // blames only the exact snapshot that was marked. Returns false if that changes nothing.
  bool NarrowMarks();
  // Call this before a cache file is examined as an update. A crash that blames the file only by
  // its number then blames its content too.
  void BlameContentOf(const Loaded& file);
  // These overrule incidents that came before the revision `at`. An earlier write may have caused
  // the incident. OnAccept takes an empty prefix for an approval of the whole mirror.
  void OnDecision(std::string_view key, Decision at);
  void OnAccept(std::string_view prefix, Decision at);
  // Ends the incidents whose changes are all in `served`, if they were overruled or if `is_good`
  // says that it has passed its probation.
  std::vector<std::string> Acquit(const Version& served, bool is_good);
  // Ends all incidents. Returns false if there were none.
  bool Clear() { return !std::exchange(incidents_, {}).empty(); }

  // Returns why `head` must not replace `served`, or nullopt if it may.
  std::optional<RejectionCause> Check(const Version& head, const Version& served,
                                      absl::Duration now) const;
  // Returns how many crashes blame the cache file, or 0 if it is not in quarantine.
  int CrashesOn(const Loaded& file, absl::Duration now) const;

 private:
  struct Incident {
    DeadTrial record;
    absl::Duration recorded_at;  // When the process recorded the changes, before the incident.
    absl::Duration began_at;
    std::optional<std::string> marked_why = {};  // Absent for a crash.
    protocol::RecordDigest marked_set = {};
    bool was_overruled = false;
  };
  struct Candidate;

  // `key` receives a blamed key, if there is one.
  unsigned FactsOf(const Incident& incident, const Candidate& data, std::string* key) const;

  const Policy* const policy_;
  std::vector<Incident> incidents_;
};

}  // namespace holdfast::internal
