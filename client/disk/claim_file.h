// The file STEM.claim, which holds the newest claim for the newest cached data. A claim is a bound
// on the age of some data (docs/internals/disk-cache.md, "The claim file and probation files").
//
// Any process may read or write it at any time without a lock. A record names the data that it
// applies to, so the worst that a late or lost write can do is to make an age larger.
#pragma once

#include <optional>

#include "absl/status/status.h"
#include "client/disk/cache_directory.h"
#include "client/disk/stored_claim.h"
#include "client/disk/trial_file.h"

namespace holdfast::internal {

struct SideRecord {
  TrialGeneration generation = {};
  StoredClaim claim = {};
};

// Returns nullopt if the file is missing or unreadable, or has no intact record.
std::optional<SideRecord> ReadClaimFile(const CachePlace& place);
// Creates the file if necessary, and does not sync it.
absl::Status WriteClaimFile(const CachePlace& place, const SideRecord& side);

}  // namespace holdfast::internal
