// holdfastctl apply and export (docs/run/files.md).
#pragma once

#include <optional>
#include <string>

#include "client/ctl/commands.h"
#include "client/ctl/files/formats.h"

namespace holdfast::ctl {

// Which fields count depends on the command.
struct FilesArgs {
  std::string prefix;  // ends with a slash
  std::string path;    // "-": standard input or output
  std::optional<FileFormat> format;
  bool prune = false;

  bool yes = false;
  bool dry_run = false;
  bool exit_code = false;  // A dry run that fails if there are differences.
  int document = 0;        // As for DecodeFile.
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
