// Reads and writes Java's .properties files, as java.util.Properties reads them from UTF-8. Does no
// I/O.
#pragma once

#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "ctl/files/formats.h"

namespace holdfast::ctl {

// As in Spring, the line "#---" begins another document. `document` selects one, counting from 1.
// If it is 0, the file must have only one.
absl::StatusOr<FileValues> ParsePropertiesFile(std::string_view text, int document);

// Returns a NAME=VALUE line in ASCII, so that it means the same in ISO 8859-1 and in UTF-8.
// REQUIRES: `name` and `value` are UTF-8.
std::string PropertiesLine(std::string_view name, std::string_view value);

}  // namespace holdfast::ctl
