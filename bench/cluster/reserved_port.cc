#include "bench/cluster/reserved_port.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <fstream>
#include <mutex>
#include <string>
#include <vector>

#include "base/check.h"
#include "base/rng.h"

namespace holdfast::bench {
namespace {

constexpr uint64_t kFirstPort = 10000;
constexpr int kPortTries = 1000;

uint64_t FirstEphemeralPort() {
  uint64_t first = 32768;
  std::ifstream("/proc/sys/net/ipv4/ip_local_port_range") >> first;
  return first;
}

bool PortIsFree(int port) {
  const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  const int on = 1;
  setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
  sockaddr_in address = {};
  address.sin_family = AF_INET;
  address.sin_port = htons(uint16_t(port));
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  const bool free = bind(fd, reinterpret_cast<sockaddr*>(&address), sizeof(address)) == 0;
  close(fd);
  return free;
}

}  // namespace

absl::StatusOr<ReservedPort> ReservedPort::Reserve() {
  base::Rng rng(base::RandomSeed());
  const uint64_t end = std::max(FirstEphemeralPort(), kFirstPort + 1000);
  for (int i = 0; i < kPortTries; ++i) {
    const int port = int(kFirstPort + rng.Below(end - kFirstPort));
    const std::string name = "holdfast-port-" + std::to_string(port);
    sockaddr_un address = {};
    address.sun_family = AF_UNIX;
    // The leading NUL selects the abstract namespace.
    std::copy(name.begin(), name.end(), address.sun_path + 1);
    const auto length = socklen_t(offsetof(sockaddr_un, sun_path) + 1 + name.size());
    base::OwnedFd lock_socket(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
    if (bind(lock_socket.get(), reinterpret_cast<sockaddr*>(&address), length) == 0 &&
        PortIsFree(port)) {
      return ReservedPort(port, std::move(lock_socket));
    }
  }
  return absl::UnavailableError("no free loopback port found");
}

int ReservePortUntilExit() {
  static std::mutex mutex;
  static auto& kept = *new std::vector<ReservedPort>;
  absl::StatusOr<ReservedPort> port = ReservedPort::Reserve();
  CHECK(port.ok());
  const std::lock_guard lock(mutex);
  return kept.emplace_back(*std::move(port)).number();
}

}  // namespace holdfast::bench
