// Parses the value of --auth-token, and opens none of the files that it names.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "absl/time/time.h"

namespace holdfast::server {

// An option that is not given is empty, or zero.
struct JwtOptions {
  std::string public_key_file;
  std::string private_key_file;
  std::string sign_method;
  absl::Duration ttl;
};

// Returns nullopt for `simple`. An InvalidArgument error says what to fix. It identifies an unknown
// option by its position, because an operator may have put a secret there.
absl::StatusOr<std::optional<JwtOptions>> ParseAuthToken(std::string_view text);

}  // namespace holdfast::server
