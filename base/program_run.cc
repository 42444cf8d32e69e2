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
constexpr int kLookEveryMs = 20;
constexpr int kLookSoonMs = 1;

void Listen(int wait_ms, OwnedFd* output, std::string* said) {
  pollfd ready = {.fd = output->get(), .events = POLLIN, .revents = 0};
  if (poll(&ready, 1, wait_ms) <= 0) return;
  std::array<char, 16 * ProgramEnd::kSaidBytesMax> bytes{};
  const ssize_t count = read(output->get(), bytes.data(), bytes.size());
  if (count <= 0) {
    *output = OwnedFd();
    return;
  }
  said->append(bytes.data(), std::min<size_t>(count, ProgramEnd::kSaidBytesMax - said->size()));
}

ProgramEnd AwaitProgram(pid_t pid, OwnedFd output, absl::Duration time_max) {
  const absl::Duration give_up = SteadyNow() + time_max;
  ProgramEnd end;
  bool ended = false;
  while (!ended && SteadyNow() < give_up) {
    Listen(output.valid() ? kLookEveryMs : kLookSoonMs, &output, &end.said);
    // Do not reap it yet. Until it is reaped, no other process can reuse the process group's id.
    siginfo_t info{};
    ended = waitid(P_PID, pid, &info, WEXITED | WNOHANG | WNOWAIT) != 0 || info.si_pid != 0;
  }
  kill(-pid, SIGKILL);
  kill(pid, SIGKILL);  // It may have left the group.
  Listen(0, &output, &end.said);
  if (int status = 0; waitpid(pid, &status, 0) == pid && ended) end.wait_status = status;
  return end;
}

}  // namespace

bool ProgramEnd::succeeded() const {
  return wait_status.has_value() && WIFEXITED(*wait_status) && WEXITSTATUS(*wait_status) == 0;
}

std::string_view ProgramEnd::FirstLine() const {
  const std::string_view text = Trim(said);
  return Trim(text.substr(0, text.find('\n')));
}

absl::StatusOr<ProgramEnd> RunProgram(const ProgramTerms& terms) {
  const OwnedFd nowhere(open("/dev/null", O_RDWR | O_CLOEXEC));
  std::array<int, 2> ends{};
  if (!nowhere.valid() || pipe2(ends.data(), O_CLOEXEC) != 0) {
    return absl::InternalError(strerror(errno));
  }
  OwnedFd output(ends[0]);
  OwnedFd its_end(ends[1]);
  std::vector<std::string> environment = Environment();
  environment.insert(environment.begin(), terms.variables.begin(), terms.variables.end());
  const absl::StatusOr<pid_t> pid =
      StartChild({.command = terms.command,
                  .environment = std::move(environment),
                  .descriptors = {terms.input >= 0 ? terms.input : nowhere.get(),
                                  terms.keep_output ? its_end.get() : nowhere.get(), its_end.get()},
                  .own_group = true});
  its_end = OwnedFd();
  if (!pid.ok()) return pid.status();
  return AwaitProgram(*pid, std::move(output), terms.time_max);
}

}  // namespace holdfast::base
