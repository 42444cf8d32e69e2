#include "base/file_error.h"

#include <fmt/format.h>

#include <cerrno>
#include <cstring>

namespace holdfast::base {

absl::Status ExplainFileError(int error, std::string_view what) {
  const std::string text = fmt::format("{}: {}", what, std::strerror(error));
  switch (error) {
    case EACCES:
    case EPERM:
      return absl::PermissionDeniedError(
          text + ": give the user that runs holdfastd permission to write there");
    case EROFS:
      return absl::PermissionDeniedError(
          text + ": mount it read-write, or choose a --data-dir on another disk");
    case ENOENT:
      return absl::NotFoundError(text);
    case ENOSPC:
    case EDQUOT:
      return absl::ResourceExhaustedError(text + ": free some space on that disk and start again");
    case EMFILE:
      return absl::ResourceExhaustedError(
          text + ": raise the limit of this process (LimitNOFILE in its unit, or ulimit -n)");
    case ENFILE:
      return absl::ResourceExhaustedError(text +
                                          ": raise the limit of this machine (sysctl fs.file-max)");
    default:
      return absl::InternalError(text);
  }
}

}  // namespace holdfast::base
