// What a password or a token may be, and how a file holds one: the same for clients and members.
// No text shows anything of the secret.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "base/secret.h"

namespace holdfast::base {

// Half of the 8 KiB of metadata that gRPC takes.
inline constexpr size_t kSecretBytesMax = 4096;
inline constexpr size_t kSecretFileBytesMax = size_t{1} << 20;

// Wipes `text`.
Secret TakeSecret(std::string* text);

// In words that follow "it". Empty: nothing.
std::string FlawOfSecret(std::string_view secret, bool token);

// The one line of a file, without the blanks around it. Wipes `bytes`.
absl::StatusOr<Secret> SecretOfFile(std::string* bytes, bool token);

}  // namespace holdfast::base
