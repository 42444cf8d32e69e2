#include "base/child.h"

#include <fcntl.h>
#include <spawn.h>
#include <sys/wait.h>

#include <cerrno>
#include <csignal>
#include <cstring>

#include <fmt/format.h>

namespace holdfast::base {
namespace {

std::vector<char*> Pointers(const std::vector<std::string>& texts) {
  std::vector<char*> pointers;
  pointers.reserve(texts.size() + 1);
  for (const std::string& text : texts) pointers.push_back(const_cast<char*>(text.c_str()));
  pointers.push_back(nullptr);
  return pointers;
}

}  // namespace

absl::Status WriteAll(int fd, std::string_view bytes) {
  return WriteAll(fd, "", bytes, [](std::string_view, const std::string&, int error) {
    return absl::InternalError(strerror(error));
  });
}

std::vector<std::string> Environment() {
  std::vector<std::string> variables;
  for (char** entry = environ; *entry != nullptr; ++entry) variables.emplace_back(*entry);
  return variables;
}

absl::StatusOr<pid_t> StartChild(const ChildOptions& options) {
  // Duplicate the descriptors above all target numbers, so that no dup2 overwrites one that is
  // still needed.
  const int count = static_cast<int>(options.descriptors.size());
  std::vector<OwnedFd> copies;
  for (const int fd : options.descriptors) {
    if (!copies.emplace_back(fcntl(fd, F_DUPFD_CLOEXEC, count)).valid()) {
      return absl::InternalError(strerror(errno));
    }
  }
  posix_spawn_file_actions_t actions;
  posix_spawn_file_actions_init(&actions);
  int error = 0;
  for (int target_fd = 0; target_fd < count && error == 0; ++target_fd) {
    error = posix_spawn_file_actions_adddup2(&actions, copies[target_fd].get(), target_fd);
  }
  if (error == 0) error = posix_spawn_file_actions_addclosefrom_np(&actions, count);
  posix_spawnattr_t attributes;
  posix_spawnattr_init(&attributes);
  sigset_t signals;
  sigemptyset(&signals);
  posix_spawnattr_setsigmask(&attributes, &signals);
  sigfillset(&signals);
  posix_spawnattr_setsigdefault(&attributes, &signals);
  posix_spawnattr_setflags(&attributes,
                           POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF |
                               (options.new_process_group ? POSIX_SPAWN_SETPGROUP : 0));
  pid_t pid = 0;
  if (error == 0) {
    error = posix_spawnp(&pid, options.command.front().c_str(), &actions, &attributes,
                         Pointers(options.command).data(), Pointers(options.environment).data());
  }
  posix_spawnattr_destroy(&attributes);
  posix_spawn_file_actions_destroy(&actions);
  if (error != 0) return absl::InternalError(strerror(error));
  return pid;
}

std::string DescribeExit(int wait_status) {
  return WIFEXITED(wait_status) ? fmt::format("exited with code {}", WEXITSTATUS(wait_status))
                                : fmt::format("was killed by signal {}", WTERMSIG(wait_status));
}

}  // namespace holdfast::base
