#include "bench/harness/line_process.h"

#include <fmt/format.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>

#include "bench/cluster/server_process.h"

namespace holdfast::bench {
namespace {

constexpr timeval kLineResponseTimeout = {.tv_sec = 30, .tv_usec = 0};

}  // namespace

absl::Status LineProcess::Start(const std::string& program, std::vector<std::string> args,
                                std::vector<std::string> variables) {
  int ends[2];
  if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
    return absl::ErrnoToStatus(errno, "socketpair");
  fd_ = ends[0];
  setsockopt(fd_, SOL_SOCKET, SO_RCVTIMEO, &kLineResponseTimeout, sizeof(kLineResponseTimeout));
  const auto pid = StartServer(program, std::move(args), log_file_, std::move(variables), ends[1]);
  close(ends[1]);
  pid_ = pid.value_or(0);
  return pid.status();
}

void LineProcess::Kill() {
  // Kill the child before closing its input, which would let it shut down cleanly.
  if (pid_ != 0) {
    kill(pid_, SIGKILL);
    TEMP_FAILURE_RETRY(waitpid(pid_, nullptr, 0));
    pid_ = 0;
  }
  if (fd_ >= 0) close(std::exchange(fd_, -1));
}

absl::StatusOr<std::string> LineProcess::Exchange(const std::string& line) {
  ssize_t moved = TEMP_FAILURE_RETRY(send(fd_, line.data(), line.size(), MSG_NOSIGNAL));
  std::string response;
  while (moved > 0) {
    char part[1024];
    moved = TEMP_FAILURE_RETRY(recv(fd_, part, sizeof(part), 0));
    if (moved > 0) response.append(part, size_t(moved));
    if (response.ends_with('\n')) return response;
  }
  Kill();  // A late response would be mistaken for the response to the next request.
  return absl::InternalError(
      fmt::format("{} does not respond; its log ends with: {}", name_, LastLineOf(log_file_)));
}

}  // namespace holdfast::bench
