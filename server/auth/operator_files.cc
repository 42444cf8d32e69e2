#include "server/auth/operator_files.h"

#include <fmt/format.h>

#include <cerrno>
#include <filesystem>
#include <fstream>

#include "base/password.h"
#include "base/secret_text.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "server/auth/auth_handler.h"

namespace holdfast::server {
namespace {

absl::Status Unreadable(std::error_code error) {
  return absl::FailedPreconditionError("the user that runs holdfastd cannot read it: " +
                                       error.message());
}

}  // namespace

absl::StatusOr<std::string> ReadOperatorsFile(const std::string& path, size_t bytes_max) {
  std::error_code error;
  const uintmax_t size = std::filesystem::file_size(path, error);
  if (error == std::errc::no_such_file_or_directory)
    return absl::NotFoundError("there is no such file");
  if (error == std::errc::not_supported)
    return absl::InvalidArgumentError("it is a pipe or a device: use a file");
  if (error) return Unreadable(error);
  if (size > bytes_max) {
    return absl::InvalidArgumentError(fmt::format("it has more than {} bytes", bytes_max));
  }
  std::string bytes(size, '\0');
  std::ifstream in(path, std::ios::binary);
  if (!in) return Unreadable({errno, std::generic_category()});
  if (!in.read(bytes.data(), static_cast<std::streamsize>(size))) {
    return absl::UnavailableError("it could not be read to its end");
  }
  return bytes;
}

absl::StatusOr<std::string> HashRootPasswordFile(const std::string& path, int cost,
                                                 size_t min_length) {
  absl::StatusOr<std::string> bytes = ReadOperatorsFile(path, base::kSecretFileBytesMax);
  const auto password =
      bytes.ok() ? base::ParseSecretFile(&*bytes, /*is_token=*/false) : bytes.status();
  const absl::Status status =
      password.ok() ? CheckPassword(*password, min_length) : password.status();
  if (status.ok()) return base::HashPassword(*password, cost);
  return absl::InvalidArgumentError(fmt::format(
      "--root-password-file={}: {}", base::EscapeForMessage(path), base::Message(status)));
}

}  // namespace holdfast::server
