// Reads and writes .env files as Docker Compose and the dotenv libraries read them, but without
// expanding variables. Debian has no library for this format. Does no I/O.
#pragma once

#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "ctl/files/formats.h"

namespace holdfast::ctl {

// Returns the variables and their values. REQUIRES: lines end with LF, not CR LF.
absl::StatusOr<FileValues> ParseEnvFile(std::string_view text);

// Returns a NAME=VALUE line with its newline. A shell reads the same value from it, unless the
// value has a carriage return. `name` is neither checked nor quoted.
std::string EnvLine(std::string_view name, std::string_view value);

}  // namespace holdfast::ctl
