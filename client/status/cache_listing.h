// Lists and reads the cache files of a directory, for `holdfastctl cache`.
#pragma once

#include <string>
#include <vector>

#include "client/disk/last_good.h"

namespace holdfast::internal {

// Describes one cache file.
struct GenerationListing {
  std::string file;         // path
  std::string prefix = {};  // "" if it cannot be read
  uint64_t generation = 0;
  GenerationInfo info = {};  // claim as of now
  absl::Time written = absl::InfinitePast();
  size_t records = 0;
  size_t bytes = 0;          // of keys and values
  bool good = false;         // past its probation
  int crashes = 0;           // that blame it, even if its quarantine is over
  absl::Status health = {};  // not OK: damaged, and how; Unimplemented: of a later version
};
// By prefix, newest first.
absl::StatusOr<std::vector<GenerationListing>> ListGenerations(const std::string& dir,
                                                               const Surroundings& surroundings);
// Reads one file whole, with the journal's changes.
absl::StatusOr<Loaded> ReadGeneration(const std::string& file, const Surroundings& surroundings);

}  // namespace holdfast::internal
