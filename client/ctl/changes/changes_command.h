// holdfastctl history, diff, rollback, undo and accept (docs/run/rollback.md).
#pragma once

#include <cstdint>
#include <string>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "client/ctl/commands.h"
#include "holdfast/changes.pb.h"

namespace holdfast::ctl {

// Which fields count depends on the command.
struct ChangesArgs {
  std::string prefix;
  bool one_key = false;  // `prefix` is a key
  // For one call, which may have to look through millions of keys.
  absl::Duration work = absl::Minutes(1);

  int64_t limit = 50;
  int64_t before = 0;
  int64_t keys = 10;
  v1::Moment since;  // nothing set: no bound

  v1::Moment from;
  v1::Moment to;

  int64_t undo = 0;  // the revision; 0: it is a rollback
  v1::Grouping grouping = v1::GROUPING_DEFAULT;
  bool resume = false;
  bool abandon = false;
  bool force = false;
  bool dry_run = false;
  bool yes = false;
  bool show_secrets = false;
};

ExitCode ShowHistory(const Common& common, const ChangesArgs& args, Io io);
ExitCode ShowDiff(const Common& common, const ChangesArgs& args, Io io);
ExitCode AcceptPrefix(const Common& common, const ChangesArgs& args, Io io);
ExitCode AbandonRollback(const Common& common, const ChangesArgs& args, Io io);
// A rollback or an undo: shows it, asks, and does it (take_back.cc).
ExitCode TakeBack(const Common& common, const ChangesArgs& args, Io io);

// Prints an error of ChangesRemote.
ExitCode ChangeFailed(const absl::Status& status, const ChangesArgs& args, Io io);

}  // namespace holdfast::ctl
