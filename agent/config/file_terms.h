// The field "files" of a prefix in the agent's configuration.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "client/files/key_files.h"
#include "holdfast/options.h"

namespace holdfast::internal {
class ConfigFields;
}

namespace holdfast::agent {

struct FileTerms {
  std::string directory;  // absolute, and without a slash at its end
  // Each is a program and its arguments; empty: none.
  std::vector<std::string> check = {};
  std::vector<std::string> reload = {};
  key_files::FileAccess access = {};
  absl::Duration check_timeout = absl::Seconds(5);
  absl::Duration reload_timeout = absl::Seconds(10);
  // The reload waits until no change has come for so long.
  absl::Duration reload_delay = absl::Milliseconds(200);
};

// nullopt: the field is absent. `fields` is told what is wrong with it. `taken` has the directories
// of earlier prefixes.
std::optional<FileTerms> ParseFileTerms(internal::ConfigFields& fields, const PrefixOptions& prefix,
                                        const std::vector<std::string>& taken);

}  // namespace holdfast::agent
