// A Listener serves one of the agent's addresses, with the same HTTP and gRPC stack as a member's
// client port. Connections from users that "allow_users" does not list have all requests rejected.
// The others are handled as follows, where Route is the agent's dispatcher of gRPC calls:
//
//   - gRPC calls over HTTP/2 go to Route, or at a site agent to RouteSiteCall.
//   - Plain HTTP/1.1 or HTTP/2 requests get /livez, /readyz, /metrics, /version and /dump.
//   - The JSON gateway under /v3/ turns requests into in-process calls, which also go to Route.
//
// A listener runs on its own threads, and lives as long as the process.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "agent/serve/agent_context.h"
#include "wire/http/client_acceptor.h"

namespace holdfast::agent {

// The size limit of one incoming gRPC message or JSON gateway request. A larger one is rejected.
inline constexpr size_t kRequestBytesMax = size_t{16} << 20;

class Listener {
 public:
  // The referenced objects must outlive the listener. `all_callers` returns the number of
  // connections of all listeners. Client connections (callers) should use only file descriptors
  // below `fds_end`. Pass the process's descriptor limit, less a reserve for the rest of the agent.
  struct Options {
    const AgentContext& agent;
    const ListenerConfig& config;
    std::function<uint32_t()> all_callers;
    int fds_end;
  };
  // Creates a listener, which accepts no connections until Accept is called. It fails if the
  // listener's certificates cannot be read.
  static absl::StatusOr<std::unique_ptr<Listener>> Make(const Options& options);
  ~Listener();

  // Starts to accept connections on `sockets`, and returns immediately. Call it once.
  absl::Status Accept(server::ListenSockets sockets);
  // Null without TLS.
  const std::shared_ptr<server::TlsContext>& tls() const { return tls_; }
  // Returns the number of open connections of allowed users, or 0 if the listener serves only
  // health checks.
  uint32_t callers() const;

  // This and the following methods are the steps of a shutdown, in order, and require that Accept
  // has succeeded (Agent H3). After StopAccepting, accepted connections are still served. New ones
  // wait in the sockets' backlog for any other process that has the sockets.
  void StopAccepting();
  // Returns true if an accepted connection has not yet revealed which protocol it speaks. Poll it,
  // with a time limit, until it is false.
  bool HasPendingHandshakes() const { return acceptor_ != nullptr && acceptor_->undecided() > 0; }
  // Tells HTTP/2 clients to start no more calls.
  void Drain();
  // Does the same for HTTP/1.1, and disconnects its streaming responses.
  void DrainHttp1();
  // Blocks until all calls have finished, or until Runtime::Now() reaches `deadline`.
  void AwaitCalls(absl::Duration deadline);

 private:
  class Servers;
  explicit Listener(Options options);
  void ReloadTlsLater();
  Servers& ServersFor(const server::Socket& socket) const;

  const Options options_;
  std::shared_ptr<server::TlsContext> tls_;  // Null without TLS.
  base::LogLimit tls_warnings_;
  server::ConnectionCounts counts_;
  std::unique_ptr<Servers> servers_;
  // Serves the users that allow_users does not list. Null if allow_users is not set.
  std::unique_ptr<Servers> rejecting_servers_;
  std::unique_ptr<server::ClientAcceptor> acceptor_;
};

}  // namespace holdfast::agent
