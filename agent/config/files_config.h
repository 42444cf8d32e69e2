// Parses the "files" field of a prefix in the agent's configuration. That field makes the agent
// keep the prefix's keys as files in a directory.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "holdfast/options.h"
#include "protocol/key_files.h"

namespace holdfast::internal {
class ConfigFields;
}

namespace holdfast::agent {

struct FilesConfig {
  std::string directory;  // An absolute path without a trailing slash.
  // Each command is a program and its arguments, or empty. `check` validates new files before they
  // are used, and `reload` runs after the files have changed. "{}" in a command is replaced by the
  // directory of those files, which is a temporary copy for `check`.
  std::vector<std::string> check = {};
  std::vector<std::string> reload = {};
  // The mode, owner and group of the files.
  key_files::FileAccess access = {};
  // The time limits of one run of each command. A check that takes longer gives no verdict, and a
  // reload that takes longer has failed.
  absl::Duration check_timeout = absl::Seconds(5);
  absl::Duration reload_timeout = absl::Seconds(10);
  // The reload command waits until there has been no change for this long.
  absl::Duration reload_delay = absl::Milliseconds(200);
};

// `fields` reads the JSON object that configures `prefix` (client/config/config_fields.h). Returns
// nullopt if the field is absent. It records errors in `fields`, so check `fields.Status()` before
// using the result. `taken` lists the directories of earlier prefixes, which this one must not
// overlap.
std::optional<FilesConfig> ParseFilesConfig(internal::ConfigFields& fields,
                                            const PrefixOptions& prefix,
                                            const std::vector<std::string>& taken);

// Returns the directory in which a check gets its copy of the files: $TMPDIR if that is an absolute
// path, and otherwise /tmp.
std::string DirectoryForChecks();

}  // namespace holdfast::agent
