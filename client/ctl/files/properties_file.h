// Java's .properties files, as java.util.Properties reads them from UTF-8. Pure.
#pragma once

#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "client/ctl/files/formats.h"

namespace holdfast::ctl {

// Spring's line "#---" begins another document. `document` is as for DecodeFile.
absl::StatusOr<FileValues> ParsePropertiesFile(std::string_view text, int document);

// The line is ASCII, so it means the same in ISO 8859-1 and in UTF-8. REQUIRES: both are UTF-8.
std::string PropertiesLine(std::string_view name, std::string_view value);

}  // namespace holdfast::ctl
