// Implements `holdfastctl apply`, which makes a prefix match a directory or a configuration file,
// and `holdfastctl export`, which writes a prefix to one (docs/run/files.md).
#pragma once

#include <optional>
#include <string>

#include "client/ctl/commands.h"
#include "client/ctl/files/formats.h"

namespace holdfast::ctl {

// The options of both commands. Each command uses only some of the fields.
struct FilesArgs {
  std::string prefix;  // Ends with a slash.
  std::string path;    // "-" means standard input or output.
  std::optional<FileFormat> format;
  bool prune = false;

  bool yes = false;
  bool dry_run = false;
  bool exit_code = false;  // A dry run that fails if there are differences.
  int document = 0;        // Which document of the file to read, as for DecodeFile.
  bool allow_empty = false;
  bool in_batches = false;
  bool keys_only = false;
  bool show_secrets = false;

  bool overwrite = false;
  ReadOptions consistency;
};

ExitCode ApplyFiles(const Common& common, const FilesArgs& args, Io io);
ExitCode ExportFiles(const Common& common, const FilesArgs& args, Io io);

}  // namespace holdfast::ctl
