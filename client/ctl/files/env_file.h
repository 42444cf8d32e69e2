// .env files, as Docker Compose and the dotenv libraries read them, but without expanding
// variables. Debian has no library for them. Pure.
#pragma once

#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "client/ctl/files/formats.h"

namespace holdfast::ctl {

// REQUIRES: lines end with a bare newline.
absl::StatusOr<FileValues> ParseEnvFile(std::string_view text);

// A line that a shell reads the same way, unless the value has a carriage return.
std::string EnvLine(std::string_view name, std::string_view value);

}  // namespace holdfast::ctl
