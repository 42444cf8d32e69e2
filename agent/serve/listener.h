// One address of the agent, on the same wire as a member's client port.
//
//   accept ──► allow_users ──► HTTP/2 ──► gRPC ──► Route ◄── local calls ◄────────────────┐
//                          │          └──┐                                                │
//                          └──► HTTP/1.1 ┴──► /livez /readyz /metrics /version /dump /v3/...
// Threads: its own. It lives as long as the process.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "agent/serve/parts.h"
#include "wire/client_acceptor.h"

namespace holdfast::agent {

inline constexpr size_t kRequestBytesMax = size_t{16} << 20;

class Listener {
 public:
  // All outlive it. `all_callers`: of all listeners. Descriptors from `fds_end` on are not for
  // callers.
  struct Options {
    const Parts& parts;
    const ListenerConfig& config;
    std::function<uint32_t()> all_callers;
    int fds_end;
  };
  // Nobody is accepted yet.
  static absl::StatusOr<std::unique_ptr<Listener>> Make(const Options& options);
  ~Listener();

  absl::Status Accept(server::ListenSockets sockets);
  uint32_t callers() const;

  // The steps of a stop (Agent H3). Those who were accepted are served, and new ones wait in the
  // sockets for whoever else has them.
  void StopAccepting();
  bool HasUndecided() const { return acceptor_ != nullptr && acceptor_->undecided() > 0; }
  // Tells clients to begin no more calls.
  void Drain();
  // The same for HTTP/1.1, whose streams it cuts.
  void DrainHttp1();
  // Blocks until the calls are over, or until `deadline` by Runtime::Now().
  void AwaitCalls(absl::Duration deadline);

 private:
  class Door;
  explicit Listener(Options options);
  void ReloadTlsLater();
  Door& DoorFor(const server::Socket& socket) const;

  const Options options_;
  std::shared_ptr<server::TlsContext> tls_;  // Null: plain text.
  base::LogLimit tls_warnings_;
  server::ConnectionCounts counts_;
  std::unique_ptr<Door> door_;
  std::unique_ptr<Door> closed_door_;  // for whom allow_users does not name; null without it
  std::unique_ptr<server::ClientAcceptor> acceptor_;
};

}  // namespace holdfast::agent
