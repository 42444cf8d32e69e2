#include "bench/drills/login_process.h"

#include <fmt/format.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <fstream>

#include "absl/strings/str_split.h"
#include "bench/cluster/local_cluster.h"
#include "bench/cluster/server_process.h"
#include "bench/harness/account_set.h"

namespace holdfast::bench {
namespace {

constexpr char kLoginProgram[] = "holdfast_example_login_service";
constexpr timeval kLoginSilenceMax = {.tv_sec = 30, .tv_usec = 0};

std::string LastLineOf(const std::string& file) {
  std::ifstream in(file);
  std::string last;
  for (std::string line; std::getline(in, line);) last = line;
  return last;
}

}  // namespace

absl::StatusOr<std::string> FindLoginService() {
  for (const std::string folder : {"", "../libexec/holdfast/"}) {
    std::string path = BinaryBesideOwn(folder + kLoginProgram);
    if (access(path.c_str(), X_OK) == 0) return path;
  }
  return absl::FailedPreconditionError(
      fmt::format("it needs {} beside holdfast-bench or in ../libexec/holdfast: install the "
                  "package holdfast-bench, or run `./dev build holdfast-bench`",
                  kLoginProgram));
}

absl::Status LoginProcess::Start() {
  const auto program = FindLoginService();
  if (!program.ok()) return program.status();
  int ends[2];
  if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
    return absl::ErrnoToStatus(errno, "socketpair");
  fd_ = ends[0];
  setsockopt(fd_, SOL_SOCKET, SO_RCVTIMEO, &kLoginSilenceMax, sizeof(kLoginSilenceMax));
  const auto pid = StartServer(*program, args_, log_file_, {}, ends[1]);
  close(ends[1]);
  pid_ = pid.value_or(0);
  return pid.status();
}

void LoginProcess::Kill() {
  // Before its input is closed, which would end it in good order.
  if (pid_ != 0) {
    kill(pid_, SIGKILL);
    TEMP_FAILURE_RETRY(waitpid(pid_, nullptr, 0));
    pid_ = 0;
  }
  if (fd_ >= 0) close(std::exchange(fd_, -1));
}

absl::StatusOr<std::string> LoginProcess::Exchange(const std::string& line) {
  ssize_t moved = TEMP_FAILURE_RETRY(send(fd_, line.data(), line.size(), MSG_NOSIGNAL));
  std::string answer;
  while (moved > 0) {
    char part[1024];
    moved = TEMP_FAILURE_RETRY(recv(fd_, part, sizeof(part), 0));
    if (moved > 0) answer.append(part, size_t(moved));
    if (answer.ends_with('\n')) return answer;
  }
  Kill();  // a late answer would be taken for that to the next request
  return absl::InternalError("the login service does not answer; its log ends with: " +
                             LastLineOf(log_file_));
}

absl::StatusOr<Welcome> LoginProcess::Ask(const std::string& request) {
  const auto answer = Exchange(request + "\n");
  if (!answer.ok()) return answer.status();
  if (*answer == "no\n") return absl::UnauthenticatedError("the service said no");
  if (*answer == "later\n") return absl::FailedPreconditionError("the service said later");
  const std::vector<std::string> words =
      absl::StrSplit(*answer, absl::ByAnyChar(" [,]\n"), absl::SkipEmpty());
  if (words.size() < 3 || words[0] != "ok")
    return absl::InternalError("the service said neither ok, no nor later");
  return Welcome{.name = words[1],
                 .admin = std::count(words.begin() + 2, words.end() - 1, kFreshScope) > 0,
                 .session = words.back()};
}

}  // namespace holdfast::bench
