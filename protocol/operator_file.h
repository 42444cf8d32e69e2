// Reads a small file through which an operator gives input to a running program, such as deny-users
// or a key.
#pragma once

#include <cstddef>
#include <string>

#include "absl/status/statusor.h"

namespace holdfast::protocol {

// Returns the content of a file of at most `bytes_max` bytes, or NotFound if it does not exist.
// Returns InvalidArgument for a larger file, a pipe or a device, and FailedPrecondition or
// Unavailable if it cannot be read. Error messages omit the path.
absl::StatusOr<std::string> ReadOperatorsFile(const std::string& path, size_t bytes_max);

}  // namespace holdfast::protocol
