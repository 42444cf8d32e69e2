// Implements the holdfastctl commands that show and revert changes to keys: history, diff,
// rollback, undo and accept (docs/run/rollback.md). A rollback restores keys to their state at an
// earlier revision. An undo reverts the changes of one revision.
#pragma once

#include <cstdint>
#include <string>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "ctl/common/commands.h"
#include "holdfast/changes.pb.h"

namespace holdfast::ctl {

// The options of these commands. Each command uses only some of the fields.
struct ChangesArgs {
  std::string prefix;    // Empty for all keys.
  bool one_key = false;  // Treat `prefix` as one exact key.
  // The timeout of one call, which may have to scan millions of keys.
  absl::Duration call_timeout = absl::Minutes(1);

  int64_t limit = 50;  // How many revisions `history` shows.
  int64_t before = 0;  // If not 0, it shows only the revisions before this one.
  int64_t keys = 10;   // How many keys it lists for each revision.
  v1::Moment since;    // If no field is set, there is no lower bound.

  // `diff` compares these two states, and `rollback` restores `to`. A Moment is a revision or a
  // time, and selects the newest state if no field is set.
  v1::Moment from;
  v1::Moment to;

  int64_t undo = 0;  // The revision to undo, or 0 for a rollback.
  // Whether a revert writes each key in its own revision, or uses as few revisions as possible.
  v1::Grouping grouping = v1::GROUPING_DEFAULT;
  bool resume = false;   // Finish an interrupted rollback or undo that runs in batches.
  bool abandon = false;  // Abandon such a rollback or undo instead.
  bool force = false;    // For `undo`: also revert keys that were changed again later.
  bool dry_run = false;
  bool yes = false;           // Do not ask for confirmation.
  bool show_secrets = false;  // Print values even without a terminal.
};

// Each of the five functions below runs one command, and prints its result or error to `io`.
// `common` holds holdfastctl's global options, such as the endpoints.
ExitCode ShowHistory(const Common& common, const ChangesArgs& args, Io io);
ExitCode ShowDiff(const Common& common, const ChangesArgs& args, Io io);
// Approves the current content of a prefix, so that clients which have rejected it as a mass
// deletion or as sudden growth start to serve it.
ExitCode AcceptPrefix(const Common& common, const ChangesArgs& args, Io io);
// Abandons an interrupted rollback or undo, and leaves the keys as they are.
ExitCode AbandonRollback(const Common& common, const ChangesArgs& args, Io io);
// Runs a rollback or an undo: shows a preview, asks for confirmation, and applies it. Defined in
// revert_command.cc.
ExitCode RunRevert(const Common& common, const ChangesArgs& args, Io io);

// Prints an error from a call to the cluster (changes_remote.h), and returns the exit code for it.
ExitCode ReportChangeError(const absl::Status& status, const ChangesArgs& args, Io io);

}  // namespace holdfast::ctl
