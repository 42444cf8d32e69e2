// What a disk cache says about one version of its data, apart from the records.
#pragma once

#include <algorithm>
#include <cstdint>
#include <limits>
#include <optional>
#include <vector>

#include "absl/time/time.h"
#include "client/disk/generation_file.h"
#include "client/disk/last_good.h"
#include "client/disk/stored_claim.h"

namespace holdfast::internal {

// Identifies the data after some steps of a log.
struct CachedId {
  uint64_t number = 0;  // The number of the log and its cache file.
  uint32_t step = 0;    // 0 stands for the data of the cache file.
  protocol::RecordDigest digest = {};
  friend bool operator==(const CachedId&, const CachedId&) = default;

  TrialGeneration InProbationFile() const { return {number, digest}; }
};

struct CachedState {
  CachedId id = {};
  protocol::StoreId store = {};
  uint64_t revision = 0;
  bool is_good = false;
  bool may_revoke = false;                            // See CacheUpdate.
  StoredClaim claim = {};                             // It was written with the data.
  std::optional<StoredClaim> renewed = std::nullopt;  // The last one that was written later.
  // The last claim for earlier data of this history that has a synchronized wall clock.
  std::optional<StoredClaim> dated = std::nullopt;
  absl::Time latest_wall = absl::InfinitePast();  // Of all claims up to here.
  std::vector<SnapshotSummary> held_before = {};
  StoredClaim held_at = {};  // Each `ago` of `held_before` counts from when this was written.
  // See Withdrawals.
  WithdrawnKeys withdrawn = {};
  WithdrawnKeys enforced = {};
  uint64_t withdrawn_until = 0;

  const StoredClaim& last_claim() const { return renewed.has_value() ? *renewed : claim; }
  // Either claim shows that the store still had these records at its revision.
  uint64_t KnownRevision() const {
    return std::max({revision, claim.claim.revision, last_claim().claim.revision});
  }
  // Returns what `dated` is for the data of the revision `later`.
  std::optional<StoredClaim> DatedFor(uint64_t later) const {
    const StoredClaim* const earlier = dated.has_value() ? &*dated : &claim;
    for (const StoredClaim* const one : {&last_claim(), &claim, earlier}) {
      if (one->wall.synchronized && std::max(revision, one->claim.revision) <= later) return *one;
    }
    return std::nullopt;
  }
  void EndWithdrawals() {
    withdrawn.clear();
    enforced.clear();
    withdrawn_until = 0;
  }
};

// Returns the state of a cache file by itself.
inline CachedState StateOf(const GenerationContent& file) {
  const GenerationHeader& header = file.header;
  return {.id = {header.number, 0, file.digest},
          .store = header.store,
          .revision = header.revision,
          .claim = header.claim,
          .latest_wall = header.claim.wall.now,
          .held_before = header.held_before,
          .held_at = header.claim};
}

inline constexpr uint32_t kAllSteps = std::numeric_limits<uint32_t>::max();

// A cache file after some steps.
struct CachedData {
  GenerationContent content;  // All but the header are those of the last step.
  CachedState state = StateOf(content);
  // These count from the cache file, through all logs that were read.
  uint32_t steps = 0;
  uint32_t newest_good = 0;  // 0 if no step is good.
  // Not OK if a log is damaged or unreadable. The data is then that before the damage.
  absl::Status health = {};
};

}  // namespace holdfast::internal
