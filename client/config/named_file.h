// Reads a file that the options name, such as a certificate or a password file. This is
// thread-safe.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"

namespace holdfast::internal {

// Returns the content of the file. It must be a regular file, because it is read repeatedly. It
// must also be non-empty and have at most `max` bytes, which is a whole number of MiB. Most errors
// omit the path, so the caller should add it. `wanted` describes the expected file, and completes
// the error "it is larger than N MiB; name ...". Returns NotFound or PermissionDenied if the file
// cannot be opened for that reason, and InvalidArgument if it breaks one of these rules.
absl::StatusOr<std::string> ReadNamedFile(const std::string& path, size_t max,
                                          std::string_view wanted);

}  // namespace holdfast::internal
