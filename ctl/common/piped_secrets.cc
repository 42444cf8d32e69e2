#include "ctl/common/piped_secrets.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <map>
#include <system_error>

#include <fmt/format.h>

#include "absl/cleanup/cleanup.h"
#include "absl/status/statusor.h"
#include "base/pem.h"
#include "base/strings.h"
#include "base/user_text.h"

namespace holdfast::ctl {
namespace {

absl::Status PipeFailure() {
  return absl::InvalidArgumentError(std::generic_category().message(errno));
}

// Copies the pipe into a memfd, and returns its path. The copy stays open until the process exits.
absl::StatusOr<std::string> CopyOfPipe(const std::string& path) {
  const int from = open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (from < 0) return PipeFailure();
  const absl::Cleanup closer = [from] { close(from); };
  const int copy = memfd_create("secret", MFD_CLOEXEC);
  if (copy < 0) return PipeFailure();
  std::array<char, 4096> piece{};
  size_t total = 0;
  for (ssize_t size = 0; (size = read(from, piece.data(), piece.size())) != 0;) {
    if (size < 0 || write(copy, piece.data(), static_cast<size_t>(size)) != size) {
      return PipeFailure();
    }
    total += static_cast<size_t>(size);
    if (total > base::kPemFileBytesMax) {
      return absl::InvalidArgumentError("it has too much data for a secret");
    }
  }
  if (total == 0) return absl::InvalidArgumentError("it is empty; did its command fail?");
  return fmt::format("/proc/self/fd/{}", copy);
}

}  // namespace

absl::Status CopyPipedSecrets(const std::vector<std::string*>& paths, bool input_is_data) {
  struct stat input = {};
  const bool input_is_pipe = fstat(STDIN_FILENO, &input) == 0 && S_ISFIFO(input.st_mode);
  std::map<std::string, std::string> copies;  // One pipe may hold a certificate and its key.
  for (std::string* const path : paths) {
    struct stat file = {};
    if (stat(path->c_str(), &file) != 0 || !S_ISFIFO(file.st_mode)) continue;
    std::string& known = copies[*path];
    if (known.empty()) {
      const bool is_input =
          input_is_pipe && file.st_dev == input.st_dev && file.st_ino == input.st_ino;
      const absl::StatusOr<std::string> copy =
          is_input && input_is_data
              ? absl::InvalidArgumentError("this command reads its data from standard input")
              : CopyOfPipe(*path);
      if (!copy.ok()) {
        return absl::InvalidArgumentError(fmt::format("cannot read a secret from the pipe {}: {}",
                                                      base::EscapeForMessage(*path),
                                                      base::Message(copy.status())));
      }
      known = *copy;
    }
    *path = known;
  }
  return absl::OkStatus();
}

}  // namespace holdfast::ctl
