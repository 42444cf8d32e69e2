// Chooses the files of a backup directory that a restore uses.
#pragma once

#include <cstdint>
#include <ostream>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "ctl/common/commands.h"

namespace holdfast::ctl {

// What the operator has asked for. A field that is 0 was not given. With none, it is the newest
// data.
struct RestorePoint {
  int64_t revision = 0;
  int64_t unix_ms = 0;
  int generation = 0;
};

struct RestoreChain {
  // A full backup and its increments. The last one has the users: the newest that were saved at
  // the revision, or else the first after it.
  std::vector<std::string> paths;
  int64_t revision = 0;
  // The next file, if only that shows that nothing more was written by the requested time.
  std::string following_path = {};
};

// Returns an error instead of older data if the files for `point` are there but cannot be used.
// Prints warnings to `err`.
absl::StatusOr<RestoreChain> ChooseChain(const std::string& dir, const RestorePoint& point,
                                         std::ostream& err);

// Implements `backup list --files`. A directory with only these files gives the same restore.
ExitCode ListRestoreFiles(const Common& common, const std::string& dir, const RestorePoint& point,
                          Io io);

}  // namespace holdfast::ctl
