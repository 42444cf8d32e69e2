// Validates passwords and tokens, and parses their files, with the same rules for clients and
// members. Error messages never contain any part of the secret.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "base/secret.h"

namespace holdfast::base {

// The maximum length of a password or token. It is half of the 8 KiB of metadata that gRPC accepts.
// The functions below reject a longer one.
inline constexpr size_t kSecretBytesMax = 4096;
// The size limit that callers apply when they read a file for ParseSecretFile.
inline constexpr size_t kSecretFileBytesMax = size_t{1} << 20;

// Copies `text` into a Secret, and wipes `text`.
Secret TakeSecret(std::string* text);

// Returns what is wrong with a password or token, as a phrase that follows "it", such as "is
// empty". Returns an empty string if it is valid. A password must be UTF-8 without a zero byte. A
// token (`is_token`) must be printable ASCII without spaces.
std::string DescribeSecretProblem(std::string_view secret, bool is_token);

// Returns the secret in `bytes`, the content of a file, without surrounding whitespace. Fails
// unless the file has exactly one line with a valid secret. Wipes `bytes`.
absl::StatusOr<Secret> ParseSecretFile(std::string* bytes, bool is_token);

}  // namespace holdfast::base
