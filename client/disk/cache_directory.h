// The names of the files in a cache directory. STEM is of the prefix:
//
//   STEM.v3.000000000012.good    a generation; .unproven until its probation is over
//   STEM.v3.000000000012.log     its log
//   STEM.v3.floor-...            the revision that a start needs, after a failed write
//   STEM.v3.part-TOKEN           a generation that is being written
//   STEM.live-HASH               the last valid record of one live value
//   STEM.lock                    locked while a generation is being written
//   STEM.time                    the cluster's time, if keys of the prefix expire
//   STEM.trial-TOKEN             what the process TOKEN has on trial; locked while it lives
//   STEM.begin-TOKEN             the same, on its way to that name
//   STEM.override.json           the operator's
//
// The generations of releases up to 1.0.0 have no "v3", and those releases ignore these names.
#pragma once

#include <cstdint>
#include <limits>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"

namespace holdfast::internal {

// Of letters, digits, '-' and '_', at most 57 bytes: what can be read of the prefix, and a hash.
std::string CacheStem(std::string_view prefix);

struct GenerationName {
  std::string stem;
  uint64_t number = 0;
  bool good = false;
  bool has_old_format = false;  // See old_cache.h.
};
std::string FileNameOf(const GenerationName& name);

// Where the files of one prefix are.
struct CachePlace {
  std::string dir;
  std::string stem;
  std::string PathOf(const GenerationName& name) const { return dir + "/" + FileNameOf(name); }
  std::string PathOf(const char* ending) const { return dir + "/" + stem + "." + ending; }
  std::string PathOfLog(uint64_t number) const;
  std::string NewPathOfPart() const;
  std::string FloorNameStart() const;
};

struct CacheFiles {
  // By stem, then those of the old format last, then the newest first.
  std::vector<GenerationName> generations;
  std::vector<uint64_t> logs;       // Ascending numbers.
  std::vector<std::string> trials;  // file names
  std::vector<std::string> beginnings;
  std::vector<std::string> live_values;
  std::vector<std::string> parts;
  std::vector<std::string> floors;
  std::vector<std::string> old_others;  // All other files that only earlier releases use.

  // These are for the files of one prefix. The number is 0 if all have the old format.
  uint64_t NewestNumber() const {
    return generations.empty() || generations.front().has_old_format ? 0
                                                                     : generations.front().number;
  }
  bool HasOldFormat() const {
    return !old_others.empty() || (!generations.empty() && generations.back().has_old_format);
  }
};
// `stem` empty: of all prefixes. Errors: the directory's.
absl::StatusOr<CacheFiles> ListCacheFiles(const std::string& dir, std::string_view stem);
// Removes all cache files, even damaged or incomplete ones, the logs below `first_kept_log`, and
// the files of live values. Returns an error if one is left.
absl::Status RemoveGenerations(const std::string& dir, std::string_view stem,
                               uint64_t first_kept_log = std::numeric_limits<uint64_t>::max());
// Removes those of `files` that have the old format.
absl::Status RemoveOldFiles(const std::string& dir, const CacheFiles& files);

}  // namespace holdfast::internal
