// Reads the file of --root-password-file.
#pragma once

#include <cstddef>
#include <string>

#include "absl/status/statusor.h"

namespace holdfast::server {

// Returns the bcrypt hash of the password in --root-password-file. The file is parsed in the same
// way as a client's password file. `cost` is the bcrypt cost, and `min_length` is in characters.
// Returns InvalidArgument, with the path, if the file cannot be read or the password is
// unacceptable.
absl::StatusOr<std::string> HashRootPasswordFile(const std::string& path, int cost,
                                                 size_t min_length);

}  // namespace holdfast::server
