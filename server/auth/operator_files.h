// The small files by which whoever runs a member tells it things.
#pragma once

#include <cstddef>
#include <string>

#include "absl/status/statusor.h"

namespace holdfast::server {

// NotFound: there is none. Errors leave out the path.
absl::StatusOr<std::string> ReadOperatorsFile(const std::string& path, size_t bytes_max);

// The hash of the password in --root-password-file, which is read as clients read theirs.
absl::StatusOr<std::string> HashRootPasswordFile(const std::string& path, int cost,
                                                 size_t min_length);

}  // namespace holdfast::server
