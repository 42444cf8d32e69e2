// The field "files" of a prefix in the agent's configuration.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>
#include <vector>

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
  mode_t mode = 0644;
};

// nullopt: the field is absent. `fields` is told what is wrong with it. `taken` has the directories
// of earlier prefixes.
std::optional<FileTerms> ParseFileTerms(internal::ConfigFields& fields, const PrefixOptions& prefix,
                                        const std::vector<std::string>& taken);

}  // namespace holdfast::agent
