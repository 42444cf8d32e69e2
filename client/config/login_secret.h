// What Credentials stand for at this moment. Threads: any.
#pragma once

#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "base/secret_text.h"
#include "holdfast/credentials.h"

namespace holdfast::internal {

using base::kSecretBytesMax;

// What a request says who makes it by; null: nothing. Each login gives another object.
using AuthToken = std::shared_ptr<const base::Secret>;

struct LoginSecret {
  std::string user;  // empty: `secret` is a token, fit to be sent as metadata
  std::shared_ptr<const base::Secret> secret;  // not null
};

// Reads the file, if they name one. InvalidArgument says what is wrong, and shows nothing of the
// secret. REQUIRES: credentials.given().
absl::StatusOr<LoginSecret> ReadLoginSecret(const Credentials& credentials);

}  // namespace holdfast::internal
