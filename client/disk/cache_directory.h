// The names of the files in a cache directory. STEM is of the prefix:
//
//   STEM.000000000012.good       a generation; .unproven until its probation is over
//   STEM.000000000012.changes    its change log
//   STEM.claim                   the newest claim for the newest generation
//   STEM.live-HASH               the last valid record of one live value
//   STEM.lock                    locked during each write
//   STEM.part-TOKEN              a generation that is being written
//   STEM.time                    the cluster's time, if keys of the prefix expire
//   STEM.trial-TOKEN             what the process TOKEN has on trial; locked while it lives
//   STEM.begin-TOKEN             the same, on its way to that name
//   STEM.override.json           the operator's
#pragma once

#include <cstdint>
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
};
std::string FileNameOf(const GenerationName& name);

// Returns the path of the change log that belongs to the cache file at `file_path`.
std::string ChangeLogPathOf(const std::string& file_path);

// Where the files of one prefix are.
struct CachePlace {
  std::string dir;
  std::string stem;
  std::string PathOf(const GenerationName& name) const { return dir + "/" + FileNameOf(name); }
  std::string PathOf(const char* ending) const { return dir + "/" + stem + "." + ending; }
};

struct CacheFiles {
  std::vector<GenerationName> generations;  // newest first; by stem before that
  std::vector<std::string> trials;          // file names
  std::vector<std::string> beginnings;
  std::vector<std::string> live_values;
  std::vector<GenerationName> change_logs;  // The cache files that they belong to, if those exist.
  std::vector<std::string> parts;  // Includes STEM.part, which releases up to 0.15.0 write.
};
// `stem` empty: of all prefixes. Errors: the directory's.
absl::StatusOr<CacheFiles> ListCacheFiles(const std::string& dir, std::string_view stem);
// Removes all cache files, even damaged or incomplete ones, their change logs, and the files of
// live values. Returns an error if one is left.
absl::Status RemoveGenerations(const std::string& dir, std::string_view stem);

}  // namespace holdfast::internal
