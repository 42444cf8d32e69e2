// Completes the content of a cache file with its change log, with its age, from the claim file, and
// with the changes of the journal (docs/internals/disk-cache.md). A claim is a bound on the age of
// some data.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "client/disk/cache_directory.h"
#include "client/disk/change_log.h"
#include "client/disk/claim_file.h"
#include "client/disk/generation_file.h"
#include "client/disk/last_good.h"
#include "client/disk/stored_claim.h"

namespace holdfast::internal {

// A cache file after some steps of its change log.
struct CachedData {
  GenerationContent content;       // All but the header are those of the last step.
  std::unique_ptr<ChangeLog> log;  // Not null. Its newest() is that step.

  // Returns the earlier steps that a start falls back to, the newest first.
  std::vector<uint32_t> FallbackSteps() const;
};
// Reads the file at `path`, and applies its change log up to `last_step`. The errors are those of
// ReadGenerationContent. A damaged log applies as far as it is intact.
absl::StatusOr<CachedData> ReadCachedData(const std::string& path,
                                          uint32_t last_step = ChangeLog::kAllSteps);

class CacheReader {
 public:
  // `files` are all cache files of one prefix in `dir`.
  CacheReader(const std::string& dir, const std::vector<GenerationName>& files,
              Surroundings surroundings, double max_clock_slow);
  // `is_file_good` says whether the name of the file ends in ".good".
  Loaded Describe(CachedData data, bool is_file_good);

 private:
  std::optional<StoredClaim> EarlierDatedClaim(const CachedData& data) const;

  Surroundings surroundings_;
  double max_clock_slow_;
  std::optional<SideRecord> side_;
  std::optional<GenerationHeader> dated_;  // The newest one with a synchronized wall clock.
  std::string dated_path_;
  // A wall clock that is earlier than this was set back (Freshness 7).
  absl::Time latest_wall_ = absl::InfinitePast();
};

// Returns the records of `key` in the cache files and the live value file of this prefix and store,
// the newest first.
std::vector<Entry> CachedRecordsOf(const std::string& dir, const std::string& prefix,
                                   const protocol::StoreId& store, std::string_view key);
// Adds `record` to such a list of one key's records, before the first that is not newer.
void InsertByRevision(Entry record, std::vector<Entry>* records);

// Brings `loaded` up to the journal's newest snapshot, unless its claim shows that it is newer.
absl::Status ApplyJournal(Journal& journal, Loaded* loaded);

}  // namespace holdfast::internal
