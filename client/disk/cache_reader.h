// Completes the content of a cache file with its age, from the claim file, and with the changes of
// the journal (docs/internals/disk-cache.md). A claim is a bound on the age of some data.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "client/disk/cache_directory.h"
#include "client/disk/claim_file.h"
#include "client/disk/generation_file.h"
#include "client/disk/last_good.h"
#include "client/disk/stored_claim.h"

namespace holdfast::internal {

class CacheReader {
 public:
  // `files` are all cache files of one prefix in `dir`.
  CacheReader(const std::string& dir, const std::vector<GenerationName>& files,
              Surroundings surroundings, double max_clock_slow);
  Loaded Describe(GenerationContent content, bool is_good) const;

 private:
  Surroundings surroundings_;
  double max_clock_slow_;
  std::optional<SideRecord> side_;
  std::optional<GenerationHeader> dated_;  // The newest one with a synchronized wall clock.
  // A wall clock that is earlier than this was set back (Freshness 7).
  absl::Time latest_wall_ = absl::InfinitePast();
};

// Returns the records of `key` in the cache files and the live value file of this prefix and store,
// the newest first.
std::vector<Entry> CachedRecordsOf(const std::string& dir, const std::string& prefix,
                                   const protocol::StoreId& store, std::string_view key);
// Adds `record` to such a list of one key's records, before the first that is not newer.
void InsertByRevision(Entry record, std::vector<Entry>* records);

// Brings `loaded` up to the journal's newest snapshot.
absl::Status ApplyJournal(Journal& journal, Loaded* loaded);

}  // namespace holdfast::internal
