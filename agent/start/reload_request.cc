#include "agent/start/reload_request.h"

#include <sys/socket.h>
#include <sys/un.h>

#include <array>
#include <bit>
#include <cerrno>
#include <cstdint>
#include <cstring>
#include <string>

#include <fmt/format.h>

#include "base/file.h"
#include "base/strings.h"

namespace holdfast::agent {
namespace {

// More than a reload and a stop take (Agent H3, H4), and less than the 90 s that systemd allows.
constexpr absl::Duration kReloadResultTimeMax = absl::Seconds(80);
constexpr absl::Duration kReloadResultInterval = absl::Milliseconds(20);
constexpr size_t kReloadResultBytesMax = 8192;

// `attach` is bind or connect. Returns an invalid descriptor if it fails.
base::OwnedFd ResultSocket(uint64_t id, int (*attach)(int, const sockaddr*, socklen_t)) {
  sockaddr_un address = {.sun_family = AF_UNIX, .sun_path = {}};
  fmt::format_to(&address.sun_path[1], "holdfast-reload-{}", static_cast<uint32_t>(id));
  base::OwnedFd fd(socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  if (attach(fd.get(), reinterpret_cast<sockaddr*>(&address), sizeof(address)) == 0) return fd;
  return base::OwnedFd();
}

}  // namespace

absl::Status RequestReload(base::Runtime* runtime, pid_t agent) {
  const uint64_t id = runtime->Random();
  const base::OwnedFd fd = ResultSocket(id, bind);
  if (!fd.valid() || sigqueue(agent, SIGHUP, std::bit_cast<sigval>(id)) != 0)
    return absl::InternalError(fmt::format("cannot signal pid {}: {}", agent, strerror(errno)));
  const std::string lead = fmt::format("{} ", id);
  const absl::Duration deadline = runtime->Now() + kReloadResultTimeMax;
  for (; runtime->Now() < deadline; runtime->Sleep(kReloadResultInterval)) {
    std::array<char, kReloadResultBytesMax> bytes{};
    recv(fd.get(), bytes.data(), bytes.size() - 1, 0);
    const std::string response = bytes.data();
    if (response == lead) return absl::OkStatus();
    if (response.starts_with(lead)) return absl::UnknownError(response.substr(lead.size()));
    if (kill(agent, 0) != 0) return absl::AbortedError(fmt::format("pid {} has exited", agent));
  }
  return absl::DeadlineExceededError(
      fmt::format("pid {} has not reported the result of the reload: see its log", agent));
}

void RespondToReload(const siginfo_t& request, const absl::Status& result) {
  const auto id = std::bit_cast<uint64_t>(request.si_value);
  if (request.si_code != SI_QUEUE || id == 0) return;
  const std::string response = fmt::format("{} {}", id, base::Message(result));
  send(ResultSocket(id, connect).get(), response.data(), response.size(), 0);
}

}  // namespace holdfast::agent
