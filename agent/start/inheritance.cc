#include "agent/start/inheritance.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <cstdlib>
#include <cstring>
#include <string>

#include <fmt/format.h>

#include "base/user_text.h"

namespace holdfast::agent {
namespace {

constexpr int kFirstInherited = 3;
// The inodes of the service manager's sockets, as in "[12][34]". All successors inherit it.
constexpr char kManagerSocketsVariable[] = "HOLDFAST_AGENT_MANAGER_SOCKETS";

// Reads and unsets the variable. Returns 0 if it is missing or not a number.
int TakeNumber(const char* variable) {
  const char* const text = getenv(variable);
  const int64_t number = base::ParseInteger<int64_t>(text ? text : "", 0, INT32_MAX).value_or(0);
  unsetenv(variable);
  return static_cast<int>(number);
}

}  // namespace

bool IsFromServiceManager(const base::OwnedFd& socket) {
  struct stat info = {};
  fstat(socket.get(), &info);
  const char* const inodes = getenv(kManagerSocketsVariable);
  return inodes != nullptr && strstr(inodes, fmt::format("[{}]", info.st_ino).c_str()) != nullptr;
}

InheritedDescriptors InheritedDescriptors::Take() {
  const int from_predecessor = TakeNumber(kInheritsVariable);
  const int from_manager = TakeNumber("LISTEN_FDS");
  const bool is_for_this_process = TakeNumber("LISTEN_PID") == getpid();
  unsetenv("LISTEN_FDNAMES");
  const int count = from_predecessor > 0  ? from_predecessor
                    : is_for_this_process ? from_manager
                                          : 0;
  InheritedDescriptors inherited;
  inherited.managed = TakeNumber(kManagedVariable) > 0 || (from_predecessor == 0 && count > 0);
  inherited.starting = TakeNumber(kStartingVariable) > 0 || from_predecessor == 0;
  inherited.is_too_old = from_predecessor > 0 && getenv(kManagerSocketsVariable) == nullptr;
  std::string inodes;
  for (int fd = kFirstInherited; fd - kFirstInherited < count; ++fd) {
    struct stat info = {};
    if (fstat(fd, &info) != 0) break;
    fcntl(fd, F_SETFD, FD_CLOEXEC);
    if (from_predecessor > 0 && fd == kFirstInherited) {
      inherited.predecessor = base::OwnedFd(fd);
    } else if (from_predecessor > 0 && !S_ISSOCK(info.st_mode)) {
      inherited.lock = base::OwnedFd(fd);
    } else {
      inherited.sockets.emplace_back(fd);
      inodes += fmt::format("[{}]", info.st_ino);
    }
  }
  if (from_predecessor == 0) setenv(kManagerSocketsVariable, inodes.c_str(), /*replace=*/1);
  return inherited;
}

}  // namespace holdfast::agent
