// Decides which data a mirror (a client's in-memory copy of a prefix) holds back for a while,
// because it may have crashed an earlier process. A crash blames all changes that were in
// probation, which means that they had been served only briefly.
//
// One rule applies to cache files, updates and trials. Data with a blamed change is held for a
// minute, and twice as long after each repeat of the crash, up to an hour. A later write of a
// blamed key ends the hold, and so does an approval.
//
// Nothing here has a clock, a thread or a file, or is thread-safe.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/time/time.h"
#include "client/core/rejection_cause.h"
#include "client/core/version.h"
#include "client/disk/last_good.h"
#include "holdfast/policy.h"

namespace holdfast::internal {

// Each `now` is from one monotonic clock. Methods that end incidents return the paths of the
// records that the caller must remove.
class Quarantine {
 public:
  // `policy` must outlive this object.
  explicit Quarantine(const Policy* policy) : policy_(policy) {}

  // Takes the crashes of earlier processes, which come newest first, except those that are too old
  // to matter. Call it once. `wall` is `now` by the wall clock.
  std::vector<std::string> AddCrashes(const std::vector<DeadTrial>& crashes, absl::Time wall,
                                      absl::Duration now);
  // Call this for a cache file that is skipped. A crash that blames the file only by its number
  // then blames its content too, so that the same data is held as an update.
  void BlameContentOf(const Loaded& file);
  // Ends the holds of the crashes that came before the approval `at`, and whose keys it covers.
  // `prefix` is empty for an approval of the whole mirror.
  void OnAccept(std::string_view prefix, StorePosition at);
  // Call this for each version that is served. It ends the incidents whose changes are all in
  // `served`, if their hold was ended or if `is_good` says that it has passed its probation.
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
    absl::Duration recorded_at;  // When the process recorded the changes, before it crashed.
    absl::Duration began_at;
    bool is_lifted = false;  // True once an approval or a served write has ended its hold.
  };
  // What all crashes together mean for some data.
  struct Hold {
    int crashes = 0;
    absl::Duration until = -absl::InfiniteDuration();
    absl::Duration length = {};
    const DeadTrial* cause = nullptr;  // The crash whose hold ends last.
  };
  struct Candidate;

  Hold HoldOf(const Candidate& data) const;

  const Policy* const policy_;
  std::vector<Incident> incidents_;  // The oldest comes first.
};

}  // namespace holdfast::internal
