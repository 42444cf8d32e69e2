#include "protocol/operator_file.h"

#include <fmt/format.h>

#include <cerrno>
#include <filesystem>
#include <fstream>

namespace holdfast::protocol {
namespace {

absl::Status Unreadable(std::error_code error) {
  return absl::FailedPreconditionError("the user of this process cannot read it: " +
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

}  // namespace holdfast::protocol
