// Formats shell commands that are printed for the user to copy and run.
#pragma once

#include <string>
#include <string_view>

namespace holdfast::base {

// Quotes `bytes` so that a shell reads them as one argument. Invisible characters are escaped, as
// in $'\x1b'. A zero byte cannot be passed in any argument.
std::string ShellWord(std::string_view bytes);

// Returns "COMMAND PREFIX OPTIONS", or "COMMAND OPTIONS -- PREFIX" if the key prefix would be
// mistaken for an option. Quotes only `prefix`.
std::string ShellLine(std::string_view command, std::string_view prefix, std::string_view options);

}  // namespace holdfast::base
