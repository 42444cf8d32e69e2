// Resolves Credentials to the password or token that they currently refer to, which may be in a
// file. These functions are thread-safe.
#pragma once

#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "base/secret_text.h"
#include "holdfast/credentials.h"

namespace holdfast::internal {

// The maximum length of a password or token. ReadLoginSecret rejects a longer one.
using base::kSecretBytesMax;

// The token that identifies the sender of a request, or null if there is none. Each login creates a
// new object.
using AuthToken = std::shared_ptr<const base::Secret>;

struct LoginSecret {
  std::string user;  // If empty, `secret` is a token that is valid as gRPC metadata.
  std::shared_ptr<const base::Secret> secret;  // Never null.
};

// Returns the secret, and reads its file if `credentials` name one. Errors are InvalidArgument, and
// never include any part of the secret.
// REQUIRES: credentials.given().
absl::StatusOr<LoginSecret> ReadLoginSecret(const Credentials& credentials);

}  // namespace holdfast::internal
