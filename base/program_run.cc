#include "base/program_run.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/wait.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <csignal>
#include <cstring>
#include <utility>

#include "base/child.h"
#include "base/steady.h"
#include "base/user_text.h"

namespace holdfast::base {
namespace {

// The program's exit is polled, because the end of its output does not show it: the program may
// close its output early, or leave it open in a child.
constexpr int kExitPollMs = 20;
constexpr int kExitPollAfterEofMs = 1;

void ReadProgramOutput(int wait_ms, OwnedFd* output, std::string* captured_output) {
  pollfd ready = {.fd = output->get(), .events = POLLIN, .revents = 0};
  if (poll(&ready, 1, wait_ms) <= 0) return;
  std::array<char, 16 * ProgramResult::kOutputBytesMax> bytes{};
  const ssize_t count = read(output->get(), bytes.data(), bytes.size());
  if (count <= 0) {
    *output = OwnedFd();
    return;
  }
  captured_output->append(bytes.data(), std::min<size_t>(count, ProgramResult::kOutputBytesMax -
                                                                    captured_output->size()));
}

// A daemon that the program has started may still have the pipe, and a write would kill it once the
// pipe has no reader. So the pipe gets one that lives as long as the daemon has it, and that does
// not end with this process.
void DiscardLaterOutput(const OwnedFd& output, int dev_null) {
  pollfd state = {.fd = output.get(), .events = 0, .revents = 0};
  const bool has_writer = output.valid() && poll(&state, 1, 0) == 0;
  if (!has_writer) return;
  const absl::StatusOr<pid_t> shell =
      StartChild({.command = {"/bin/sh", "-c", "cat <&3 &"},
                  .environment = Environment(),
                  .descriptors = {dev_null, dev_null, dev_null, output.get()},
                  .new_process_group = true});
  if (shell.ok()) waitpid(*shell, nullptr, 0);
}

ProgramResult AwaitProgram(pid_t pid, OwnedFd* output, absl::Duration timeout) {
  const absl::Duration deadline = SteadyNow() + timeout;
  ProgramResult end;
  bool ended = false;
  while (!ended && SteadyNow() < deadline) {
    ReadProgramOutput(output->valid() ? kExitPollMs : kExitPollAfterEofMs, output,
                      &end.captured_output);
    // Do not reap it yet. Until it is reaped, no other process can reuse the process group's id.
    siginfo_t info{};
    ended = waitid(P_PID, pid, &info, WEXITED | WNOHANG | WNOWAIT) != 0 || info.si_pid != 0;
  }
  if (!ended) {
    kill(-pid, SIGKILL);
    kill(pid, SIGKILL);  // It may have left the group.
  }
  ReadProgramOutput(0, output, &end.captured_output);
  if (int status = 0; waitpid(pid, &status, 0) == pid && ended) end.wait_status = status;
  return end;
}

}  // namespace

bool ProgramResult::succeeded() const {
  return wait_status.has_value() && WIFEXITED(*wait_status) && WEXITSTATUS(*wait_status) == 0;
}

std::string_view ProgramResult::FirstLine() const {
  const std::string_view text = Trim(captured_output);
  return Trim(text.substr(0, text.find('\n')));
}

absl::StatusOr<ProgramResult> RunProgram(const ProgramOptions& options) {
  const OwnedFd dev_null(open("/dev/null", O_RDWR | O_CLOEXEC));
  std::array<int, 2> ends{};
  if (!dev_null.valid() || pipe2(ends.data(), O_CLOEXEC) != 0) {
    return absl::InternalError(strerror(errno));
  }
  OwnedFd output(ends[0]);
  OwnedFd child_end(ends[1]);
  std::vector<std::string> environment = Environment();
  environment.insert(environment.begin(), options.variables.begin(), options.variables.end());
  const absl::StatusOr<pid_t> pid = StartChild(
      {.command = options.command,
       .environment = std::move(environment),
       .descriptors = {options.input >= 0 ? options.input : dev_null.get(),
                       options.keep_output ? child_end.get() : dev_null.get(), child_end.get()},
       .new_process_group = true});
  child_end = OwnedFd();
  if (!pid.ok()) return pid.status();
  ProgramResult end = AwaitProgram(*pid, &output, options.timeout);
  if (end.wait_status.has_value()) DiscardLaterOutput(output, dev_null.get());
  return end;
}

}  // namespace holdfast::base
