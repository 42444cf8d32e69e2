// Reads the small files through which an operator gives input to a member, such as deny-users and
// the root password file.
#pragma once

#include <cstddef>
#include <string>

#include "absl/status/statusor.h"

namespace holdfast::server {

// Returns the content of a file of at most `bytes_max` bytes, or NotFound if it does not exist.
// Returns InvalidArgument for a larger file, a pipe or a device, and FailedPrecondition or
// Unavailable if it cannot be read. Error messages omit the path.
absl::StatusOr<std::string> ReadOperatorsFile(const std::string& path, size_t bytes_max);

// Returns the bcrypt hash of the password in --root-password-file. The file is parsed in the same
// way as a client's password file. `cost` is the bcrypt cost, and `min_length` is in characters.
// Returns InvalidArgument, with the path, if the file cannot be read or the password is
// unacceptable.
absl::StatusOr<std::string> HashRootPasswordFile(const std::string& path, int cost,
                                                 size_t min_length);

}  // namespace holdfast::server
