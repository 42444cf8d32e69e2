// Reads a file that the options name, such as a certificate or a password file. Threads: any.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"

namespace holdfast::internal {

// The file is read repeatedly, so it must be regular. It must also be non-empty and have at most
// `max` bytes (whole MiB). The usual errors omit the path, and may advise naming `wanted` instead.
absl::StatusOr<std::string> ReadNamedFile(const std::string& path, size_t max,
                                          std::string_view wanted);

}  // namespace holdfast::internal
