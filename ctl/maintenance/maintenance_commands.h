// Implements holdfastctl alarm, compact and defrag, the commands that recover a cluster from a
// NOSPACE alarm (docs/run/maintain.md). In each function, `common` has holdfastctl's global
// options, such as the endpoints, the login and the output format. Results go to io.out, and errors
// to io.err.
#pragma once

#include <cstdint>

#include "absl/time/time.h"
#include "ctl/common/commands.h"

namespace holdfast::ctl {

struct MaintenanceArgs {
  int64_t revision = 0;  // For compact: the oldest revision to keep.
  bool all = false;      // For compact: keep only the newest revision.
  // How long a member may work on a compaction or a defragmentation.
  absl::Duration call_timeout = absl::Minutes(30);
};

ExitCode ListAlarms(const Common& common, Io io);
// Clears every alarm, and prints those that it has cleared.
ExitCode DisarmAlarms(const Common& common, Io io);
ExitCode CompactHistory(const Common& common, const MaintenanceArgs& args, Io io);
// Defragments one endpoint at a time, and continues with the others if one fails.
ExitCode DefragmentMembers(const Common& common, const MaintenanceArgs& args, Io io);

}  // namespace holdfast::ctl
