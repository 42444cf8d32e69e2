#include "agent/config/check_program.h"

#include <sys/mman.h>
#include <sys/stat.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>

#include <fmt/format.h>

#include "absl/strings/str_split.h"
#include "base/child.h"
#include "base/program_run.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/common/entry_json.h"

namespace holdfast::agent {
namespace {

constexpr size_t kInputPieceBytes = size_t{64} << 10;

// Returns an in-memory file with the records. Unlike a pipe, it cannot block the agent if the
// program does not read its input.
absl::StatusOr<base::OwnedFd> MakeCheckInput(const MirrorSnapshot& records) {
  base::OwnedFd input(memfd_create("holdfast-check", MFD_CLOEXEC));
  if (!input.valid()) return absl::InternalError(strerror(errno));
  absl::Status status;
  std::string piece;
  records.Scan("", [&](const EntryView& record) {
    piece += internal::RecordJson(record).dump() + "\n";
    if (piece.size() >= kInputPieceBytes)
      status = base::WriteAll(input.get(), std::exchange(piece, {}));
    return status.ok();
  });
  if (status.ok()) status = base::WriteAll(input.get(), piece);
  if (!status.ok()) return status;
  lseek(input.get(), 0, SEEK_SET);
  return input;
}

bool IsProgram(const std::string& path) {
  struct stat info = {};
  return stat(path.c_str(), &info) == 0 && S_ISREG(info.st_mode) && access(path.c_str(), X_OK) == 0;
}

}  // namespace

absl::Status RunCheck(const std::vector<std::string>& command, const std::string& prefix,
                      const MirrorSnapshot& records, absl::Duration time_max) {
  const std::string program = base::EscapeForMessage(command.front());
  const absl::StatusOr<base::OwnedFd> input = MakeCheckInput(records);
  const absl::StatusOr<base::ProgramResult> end =
      input.ok() ? base::RunProgram({.command = command,
                                     .variables = {"HOLDFAST_CHECK_PREFIX=" + prefix},
                                     .input = input->get(),
                                     .timeout = time_max})
                 : input.status();
  if (!end.ok()) {
    return absl::DeadlineExceededError(
        fmt::format("cannot start the check program {}: {}", program, base::Message(end.status())));
  }
  if (!end->wait_status.has_value()) {
    return absl::DeadlineExceededError(fmt::format("the check program {} did not finish within {}",
                                                   program, absl::FormatDuration(time_max)));
  }
  if (end->succeeded()) return absl::OkStatus();
  if (!end->FirstLine().empty()) {
    return absl::FailedPreconditionError(base::EscapeForMessage(end->FirstLine()));
  }
  return absl::FailedPreconditionError(
      fmt::format("the check program {} {}", program, base::DescribeExit(*end->wait_status)));
}

absl::Status CheckCanRun(const std::string& program) {
  if (program.find('/') != std::string::npos) {
    if (IsProgram(program)) return absl::OkStatus();
  } else {
    const char* const path = getenv("PATH");
    for (const absl::string_view dir : absl::StrSplit(path ? path : "/bin:/usr/bin", ':')) {
      if (IsProgram(std::string(dir.empty() ? "." : dir) + "/" + program)) return absl::OkStatus();
    }
  }
  return absl::InvalidArgumentError(
      fmt::format("the check program {} is not executable by this user: give its path as the first "
                  "item of the list, and its arguments as further items",
                  base::EscapeForMessage(program)));
}

}  // namespace holdfast::agent
