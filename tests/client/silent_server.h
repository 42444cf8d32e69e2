// A loopback port that completes TCP handshakes, and sends nothing unless the test does.
#pragma once

#include <netinet/in.h>
#include <sys/socket.h>

#include <string>

#include "base/check.h"
#include "base/file.h"

namespace holdfast::test {

class SilentServer {
 public:
  SilentServer() {
    sockaddr_in address = {.sin_family = AF_INET, .sin_port = 0, .sin_addr = {}, .sin_zero = {}};
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    socklen_t size = sizeof(address);
    auto* const generic = reinterpret_cast<sockaddr*>(&address);
    CHECK(bind(listener_.get(), generic, size) == 0 && listen(listener_.get(), SOMAXCONN) == 0 &&
          getsockname(listener_.get(), generic, &size) == 0);
    endpoint_ = "127.0.0.1:" + std::to_string(ntohs(address.sin_port));
  }

  const std::string& endpoint() const { return endpoint_; }
  // Waits for the next connection.
  base::OwnedFd Accept() const {
    return base::OwnedFd(accept4(listener_.get(), nullptr, nullptr, SOCK_CLOEXEC));
  }

 private:
  const base::OwnedFd listener_{socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)};
  std::string endpoint_;
};

}  // namespace holdfast::test
