// Puts bench::TcpProxy in front of the peer port of a member that runs in this process.
#pragma once

#include <unistd.h>

#include <cstdint>
#include <memory>
#include <string>

#include "base/check.h"
#include "bench/cluster/reserved_port.h"
#include "bench/cluster/tcp_proxy.h"

namespace holdfast::server::test {

class PeerProxy {
 public:
  explicit PeerProxy(const std::string& target_url) {
    const int target_port = std::stoi(target_url.substr(target_url.rfind(':') + 1));
    CHECK_OK(proxy_->Listen(kServer, port_, target_port));
    // The proxy applies rules only between ends that it knows, so the client needs a port too.
    CHECK_OK(proxy_->Listen(kClient, bench::ReservePortUntilExit(), target_port));
    proxy_->SetProcess(kClient, [] { return getpid(); });
  }

  std::string url() const { return "http://127.0.0.1:" + std::to_string(port_); }
  uint64_t bytes_from_client() const { return proxy_->Bytes(kClient, kServer); }
  // Resets every open connection. New connections work again, even after Freeze().
  void Cut() {
    proxy_->Cut(kClient, kServer);
    proxy_->HealAll();
  }
  // Connections stay open and new ones are accepted, but nothing is forwarded.
  void Freeze() { proxy_->Blackhole(bench::TcpProxy::kAll, bench::TcpProxy::kAll); }

 private:
  static constexpr int kClient = 0;
  static constexpr int kServer = 1;

  const int port_ = bench::ReservePortUntilExit();
  const std::unique_ptr<bench::TcpProxy> proxy_ = bench::TcpProxy::Start().value();
};

}  // namespace holdfast::server::test
