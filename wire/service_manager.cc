#include "wire/service_manager.h"

#include <sys/socket.h>
#include <sys/time.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstddef>
#include <cstdlib>
#include <cstring>

#include "base/log.h"

namespace holdfast::server {
namespace {

constexpr const char* kVariable = "NOTIFY_SOCKET";
// systemd ignores a message that is larger than a page.
constexpr size_t kStatusMax = 1000;
// The send timeout, in case the service manager does not read.
constexpr timeval kSendMax = {.tv_sec = 5, .tv_usec = 0};

std::string TakeVariable() {
  const char* value = getenv(kVariable);
  std::string socket = value == nullptr ? "" : value;
  unsetenv(kVariable);
  return socket;
}

// Returns an errno value, or 0.
int Send(const std::string& socket_name, std::string_view text) {
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  if (socket_name[0] != '/' && socket_name[0] != '@') return EAFNOSUPPORT;
  if (socket_name.size() >= sizeof(address.sun_path)) return ENAMETOOLONG;
  std::copy(socket_name.begin(), socket_name.end(), address.sun_path);
  // The name of an abstract socket begins with a zero byte.
  if (socket_name[0] == '@') address.sun_path[0] = '\0';
  const auto size = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + socket_name.size());
  const int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (fd < 0) return errno;
  setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &kSendMax, sizeof(kSendMax));
  const ssize_t sent = sendto(fd, text.data(), text.size(), MSG_NOSIGNAL,
                              reinterpret_cast<const sockaddr*>(&address), size);
  const int error = sent < 0 ? errno : 0;
  close(fd);
  return error;
}

}  // namespace

ServiceManager::ServiceManager() : socket_(TakeVariable()) {}

void ServiceManager::Notify(std::string_view state, std::string_view status) {
  if (socket_.empty()) return;
  std::string text(state);
  if (!status.empty()) {
    std::string line(status.substr(0, kStatusMax));
    std::replace(line.begin(), line.end(), '\n', ' ');
    text += (text.empty() ? "STATUS=" : "\nSTATUS=") + line;
  }
  const int error = Send(socket_, text);
  if (error == 0 || failed_.exchange(true)) return;
  LOG_WARN(
      "cannot notify the service manager ({}={}): {}; with Type=notify, it will stop this process "
      "when the start timeout expires",
      kVariable, socket_, strerror(error));
}

}  // namespace holdfast::server
