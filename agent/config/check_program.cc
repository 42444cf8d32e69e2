#include "agent/config/check_program.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>

#include <array>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <cstring>

#include <fmt/format.h>

#include "absl/strings/str_split.h"
#include "agent/child.h"
#include "base/steady.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/common/entry_json.h"

namespace holdfast::agent {
namespace {

constexpr size_t kInputPieceBytes = size_t{64} << 10;
constexpr size_t kReasonBytesMax = 1024;
// The end of standard error is not that of the program: it may close it, or leave it to a child.
constexpr int kLookEveryMs = 20;
constexpr int kLookSoonMs = 1;

// A file in memory, not a pipe: a program that does not read holds nobody up.
absl::StatusOr<OwnedFd> InputOf(const MirrorSnapshot& records) {
  OwnedFd input(memfd_create("holdfast-check", MFD_CLOEXEC));
  if (!input.valid()) return absl::InternalError(strerror(errno));
  absl::Status status;
  std::string piece;
  records.Scan("", [&](const EntryView& record) {
    piece += internal::RecordJson(record).dump() + "\n";
    if (piece.size() >= kInputPieceBytes) status = WriteAll(input.get(), std::exchange(piece, {}));
    return status.ok();
  });
  if (status.ok()) status = WriteAll(input.get(), piece);
  if (!status.ok()) return status;
  lseek(input.get(), 0, SEEK_SET);
  return input;
}

class RunningCheck {
 public:
  absl::Status Start(const std::vector<std::string>& command, const std::string& prefix,
                     const MirrorSnapshot& records) {
    const absl::StatusOr<OwnedFd> input = InputOf(records);
    if (!input.ok()) return input.status();
    const OwnedFd nowhere(open("/dev/null", O_WRONLY | O_CLOEXEC));
    std::array<int, 2> ends{};
    if (!nowhere.valid() || pipe2(ends.data(), O_CLOEXEC) != 0) {
      return absl::InternalError(strerror(errno));
    }
    errors_ = OwnedFd(ends[0]);
    const OwnedFd its_end(ends[1]);
    std::vector<std::string> environment = Environment();
    environment.insert(environment.begin(), "HOLDFAST_CHECK_PREFIX=" + prefix);
    const absl::StatusOr<pid_t> pid =
        StartChild({.command = command,
                    .environment = std::move(environment),
                    .descriptors = {input->get(), nowhere.get(), ends[1]},
                    .own_group = true});
    pid_ = pid.value_or(0);
    return pid.status();
  }

  // As waitpid tells its end; nullopt: it took too long. Nothing of its group is left either way.
  std::optional<int> Await(absl::Duration time_max) {
    const absl::Duration give_up = base::SteadyNow() + time_max;
    bool ended = false;
    while (!ended && base::SteadyNow() < give_up) {
      Listen(errors_.valid() ? kLookEveryMs : kLookSoonMs);
      // Not reaped yet: until then no other process can have the group's number.
      siginfo_t info{};
      ended = waitid(P_PID, pid_, &info, WEXITED | WNOHANG | WNOWAIT) != 0 || info.si_pid != 0;
    }
    kill(-pid_, SIGKILL);
    kill(pid_, SIGKILL);  // it may have left the group
    Listen(0);
    int status = 0;
    if (waitpid(pid_, &status, 0) != pid_ || !ended) return std::nullopt;
    return status;
  }

  std::string_view FirstLine() const {
    const std::string_view said = base::Trim(said_);
    return base::Trim(said.substr(0, said.find('\n')));
  }

 private:
  void Listen(int wait_ms) {
    pollfd errors = {.fd = errors_.get(), .events = POLLIN, .revents = 0};
    if (poll(&errors, 1, wait_ms) <= 0) return;
    std::array<char, 16 * kReasonBytesMax> bytes{};
    const ssize_t count = read(errors_.get(), bytes.data(), bytes.size());
    if (count <= 0) {
      errors_ = OwnedFd();
      return;
    }
    said_.append(bytes.data(), std::min<size_t>(count, kReasonBytesMax - said_.size()));
  }

  pid_t pid_ = 0;
  OwnedFd errors_;
  std::string said_;
};

bool IsProgram(const std::string& path) {
  struct stat info = {};
  return stat(path.c_str(), &info) == 0 && S_ISREG(info.st_mode) && access(path.c_str(), X_OK) == 0;
}

}  // namespace

absl::Status RunCheck(const std::vector<std::string>& command, const std::string& prefix,
                      const MirrorSnapshot& records, absl::Duration time_max) {
  const std::string program = base::Legible(command.front());
  RunningCheck check;
  if (const absl::Status status = check.Start(command, prefix, records); !status.ok()) {
    return absl::DeadlineExceededError(
        fmt::format("cannot start the check program {}: {}", program, base::Message(status)));
  }
  const std::optional<int> end = check.Await(time_max);
  if (!end.has_value()) {
    return absl::DeadlineExceededError(fmt::format("the check program {} did not finish within {}",
                                                   program, absl::FormatDuration(time_max)));
  }
  if (WIFEXITED(*end) && WEXITSTATUS(*end) == 0) return absl::OkStatus();
  if (!check.FirstLine().empty()) {
    return absl::FailedPreconditionError(base::Legible(check.FirstLine()));
  }
  return absl::FailedPreconditionError(
      fmt::format("the check program {} {}", program, HowItEnded(*end)));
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
                  base::Legible(program)));
}

}  // namespace holdfast::agent
