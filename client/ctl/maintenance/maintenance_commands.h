// holdfastctl alarm, compact and defrag: what it takes to get out of NOSPACE
// (docs/run/maintain.md).
#pragma once

#include <cstdint>

#include "absl/time/time.h"
#include "client/ctl/commands.h"

namespace holdfast::ctl {

struct MaintenanceArgs {
  int64_t revision = 0;  // of compact
  bool all = false;      // of compact: up to the newest revision
  // How long a member may work on a compaction or a defragmentation.
  absl::Duration work = absl::Minutes(30);
};

ExitCode ListAlarms(const Common& common, Io io);
// Clears every alarm, and prints those that it has cleared.
ExitCode DisarmAlarms(const Common& common, Io io);
ExitCode CompactHistory(const Common& common, const MaintenanceArgs& args, Io io);
// One endpoint after the other. One that fails does not keep the others from being asked.
ExitCode DefragmentMembers(const Common& common, const MaintenanceArgs& args, Io io);

}  // namespace holdfast::ctl
