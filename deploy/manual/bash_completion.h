// Generates a bash completion script from a program's CLI11 definitions. The script completes
// commands, options, and values that come from a fixed list. Everywhere else, bash completes file
// names.
//
// The script needs bash 4.3. It does not depend on the package bash-completion, although that
// package finds it by its file name. The output depends only on the input.
#pragma once

#include <map>
#include <string>
#include <vector>

#include <CLI/CLI.hpp>

namespace holdfast::manual {

// Maps "--option" to the values that it accepts.
using OptionWords = std::map<std::string, std::vector<std::string>>;

// Returns the script. `words` has the values of the options whose CLI11 type does not list them.
std::string BashCompletion(const CLI::App& app, const OptionWords& words);

}  // namespace holdfast::manual
