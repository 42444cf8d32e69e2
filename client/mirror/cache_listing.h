// Lists and reads the cache files of a directory, for `holdfastctl cache`.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "client/disk/cache_directory.h"
#include "client/disk/last_good.h"

namespace holdfast::internal {

// Describes one cache file, after some steps of its log.
struct GenerationListing {
  std::string file;  // path
  GenerationName name = {};
  std::string prefix = {};  // "" if it cannot be read
  uint64_t generation = 0;
  uint32_t step = 0;
  GenerationInfo info = {};  // claim as of now
  absl::Time written = absl::InfinitePast();
  size_t records = 0;
  size_t bytes = 0;          // of keys and values
  bool good = false;         // past its probation
  int crashes = 0;           // that blame it, even if its quarantine is over
  absl::Status health = {};  // not OK: damaged, and how; Unimplemented: of a later version
};
// By prefix, newest first. A file is listed with its newest step, and again with the step that a
// service would fall back to: the newest good one, or the last intact one of a damaged log.
absl::StatusOr<std::vector<GenerationListing>> ListGenerations(const std::string& dir,
                                                               const Surroundings& surroundings);
// Reads the data that `listing` describes.
absl::StatusOr<Loaded> ReadGeneration(const GenerationListing& listing,
                                      const Surroundings& surroundings);

}  // namespace holdfast::internal
