#include "server/auth/root_password_file.h"

#include <fmt/format.h>

#include "base/password.h"
#include "base/secret_text.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "protocol/operator_file.h"
#include "server/auth/auth_handler.h"

namespace holdfast::server {

absl::StatusOr<std::string> HashRootPasswordFile(const std::string& path, int cost,
                                                 size_t min_length) {
  absl::StatusOr<std::string> bytes = protocol::ReadOperatorsFile(path, base::kSecretFileBytesMax);
  const auto password =
      bytes.ok() ? base::ParseSecretFile(&*bytes, /*is_token=*/false) : bytes.status();
  const absl::Status status =
      password.ok() ? CheckPassword(*password, min_length) : password.status();
  if (status.ok()) return base::HashPassword(*password, cost);
  return absl::InvalidArgumentError(fmt::format(
      "--root-password-file={}: {}", base::EscapeForMessage(path), base::Message(status)));
}

}  // namespace holdfast::server
