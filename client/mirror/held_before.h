// What a prefix held before, as far as the guards need it to know a repair
// (docs/internals/mirror.md, "Repairs"): how large it was, and which keys it had.
//
// A guard looks at a change; a repair is the same change the other way round. So growth is judged
// against the largest set that was served lately, and deletions are let through that lead back to
// keys that were. Of each set that differs enough from the others to matter there is one outline, a
// few KiB at most, on disk with every copy: a restart forgets nothing.
//
// A set that did not stand its probation is a way back to itself, and no measure for growth beyond:
// a poison that comes in steps can not prepare the way for the next one.
//
// Threads: one at a time.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <set>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "client/disk/held_set.h"
#include "holdfast/snapshot.h"

namespace holdfast::internal {

// A larger set is looked through at most so often, if its size stays about the same.
inline constexpr absl::Duration kOutlineEvery = absl::Minutes(10);
// How much larger than a set that did not stand its probation a repair of it may be.
inline constexpr double kRepairGrowth = 1.25;

class HeldBefore {
 public:
  using Keys = std::set<std::string, std::less<>>;

  // The terms of Policy::HoldIfGrows and HoldIfDeletes: sets within them of each other are one.
  HeldBefore(double growth, double deletions) : growth_(growth), deletions_(deletions) {}

  // `set` is served no longer. `stood`: it is past its probation, or somebody has looked at it.
  void Remember(absl::Duration now, const MirrorSnapshot& set, bool stood);

  // The size that growth is judged against, if the set served now is smaller; 0: nothing is known.
  size_t MeasureOfGrowth(absl::Duration now) const;
  // Whether the set has the keys of one that was served lately, but for the share of them that may
  // go or come at once. Those in `ignored` count for nothing. Of an empty set: no.
  bool HadKeysOf(absl::Duration now, const MirrorSnapshot& set, const Keys& ignored) const;

  // For the disk, and back.
  std::vector<HeldSet> Sets(absl::Duration now) const;
  void Restore(absl::Duration now, std::vector<HeldSet> sets);

 private:
  struct Known {
    HeldSet set;
    absl::Duration until;  // when it was served last
  };
  void Forget(absl::Duration now);
  bool AlikeInSize(const HeldSet& a, size_t keys, size_t bytes) const;
  bool AlikeInKeys(const HeldSet& a, const HeldSet& b, const std::vector<uint64_t>& ignored) const;

  const double growth_;
  const double deletions_;
  std::vector<Known> known_;  // the one that was served last at the end
  absl::Duration next_outline_ = -absl::InfiniteDuration();
};

}  // namespace holdfast::internal
