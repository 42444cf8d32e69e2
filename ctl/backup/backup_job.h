// Implements `holdfastctl backup DIR`. Each round adds a file, removes old ones, runs the
// operator's command, and reports its success to the members.
#pragma once

#include <string>

#include "absl/time/time.h"
#include "ctl/common/commands.h"

namespace holdfast::ctl {

struct BackupArgs {
  std::string dir;
  bool full = false;
  absl::Duration every = absl::ZeroDuration();  // Zero means one round.
  // A generation stays if either of these keeps it, or if both are 0.
  int keep = 0;
  int keep_days = 0;
  // After this many, a new generation begins, which bounds the work of a restore.
  int increments_max = 100;
  std::string after;  // A shell command.
  absl::Duration after_timeout = absl::Hours(1);
  bool no_report = false;
  bool lists_files = false;  // For `backup list`.
};

// Runs one round, or rounds until a signal ends the process.
ExitCode Backup(const Common& common, const BackupArgs& args, Io io);

}  // namespace holdfast::ctl
