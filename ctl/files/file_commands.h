// Implements `holdfastctl apply`, which makes a prefix match a directory or a configuration file,
// and `holdfastctl export`, which writes a prefix to one (docs/run/files.md).
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "ctl/common/commands.h"
#include "ctl/files/formats.h"

namespace holdfast::ctl {

// The options of both commands. Each command uses only some of the fields.
struct FilesArgs {
  std::string prefix;                // Ends with a slash.
  std::string path;                  // "-" means standard input or output.
  std::optional<FileFormat> format;  // If this is unset, `path` determines the format.
  // With apply, removes the keys that the source lacks. With export, removes the other files.
  bool prune = false;

  bool yes = false;  // Do not ask for confirmation.
  bool dry_run = false;
  bool exit_code = false;  // Makes a dry run that exits with 1 if there are differences.
  // Which document of a YAML or .properties file to read, counting from 1. If it is 0, the file
  // must have only one.
  int document = 0;
  std::vector<std::string> excluded;  // Patterns of the files in a directory that are left out.
  std::string schemas;                // The path of the file with the schemas, if there is one.
  bool wait_for_watch = false;  // Wait until no rollout can revert the source's keys any more.
  bool allow_empty = false;     // Accept a source that has no keys.
  // Commit in several revisions, so that readers may see the change partly done.
  bool in_batches = false;
  bool keys_only = false;     // Show which keys differ, but no values.
  bool show_secrets = false;  // Print values even without a terminal.

  bool overwrite = false;   // Let export replace existing files.
  ReadOptions consistency;  // How stale the data that export reads may be.
};

// Both commands skip these keys, which a file would make permanent.
inline bool IsTemporary(const Entry& entry) { return entry.lease != 0 || entry.expires != 0; }

// These run the commands. `common` has the options that all commands share. Results go to io.out,
// and everything else to io.err.
ExitCode ApplyFiles(const Common& common, const FilesArgs& args, Io io);
ExitCode ExportFiles(const Common& common, const FilesArgs& args, Io io);

}  // namespace holdfast::ctl
