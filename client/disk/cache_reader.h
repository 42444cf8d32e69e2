// Reads a cache file with its logs, and works out the age of that data
// (docs/internals/disk-cache.md).
#pragma once

#include <cstdint>
#include <limits>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "client/disk/cache_directory.h"
#include "client/disk/cached_state.h"
#include "client/disk/last_good.h"

namespace holdfast::internal {

inline constexpr uint64_t kAllLogs = std::numeric_limits<uint64_t>::max();

// Reads a cache file, and applies the steps up to `last_step` of its log and of those that continue
// it, below the number `end_number`. The errors are those of ReadGenerationContent.
absl::StatusOr<CachedData> ReadCachedData(const std::string& dir, const GenerationName& name,
                                          uint32_t last_step = kAllSteps,
                                          uint64_t end_number = kAllLogs);
// Returns the earlier steps that a start falls back to, the newest first.
std::vector<uint32_t> FallbackSteps(const CachedData& data);

class CacheReader {
 public:
  // `files` are all cache files of one prefix in `dir`.
  CacheReader(const std::string& dir, const std::vector<GenerationName>& files,
              Surroundings surroundings, double max_clock_slow);
  Loaded Describe(CachedData data, const GenerationName& name);

 private:
  Surroundings surroundings_;
  double max_clock_slow_;
  // A wall clock that is earlier than this was set back (Freshness 7).
  absl::Time latest_wall_ = absl::InfinitePast();
};

// Returns the records of `key` in the cache files and the live value file of this prefix and store,
// the newest first.
std::vector<Entry> CachedRecordsOf(const std::string& dir, const std::string& prefix,
                                   const protocol::StoreId& store, std::string_view key);
// Adds `record` to such a list of one key's records, before the first that is not newer.
void InsertByRevision(Entry record, std::vector<Entry>* records);

}  // namespace holdfast::internal
