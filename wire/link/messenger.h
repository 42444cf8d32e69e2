// Manages all connections between this member and its peers, on one event loop. It finds or opens
// the connection for an outgoing call, and dispatches incoming calls to their handlers
// (docs/internals/peers.md).
//
// All methods are thread-safe. Handlers run on the loop and must not block. They pass blocking work
// to RunOnThread.
#pragma once

#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "base/pool.h"
#include "wire/idle_connections.h"
#include "wire/link/connector.h"
#include "wire/link/limits.h"
#include "wire/link/peer_call.h"
#include "wire/link/peer_connection.h"

namespace holdfast::server {

class Messenger final : public IdleConnections {
 public:
  struct Options {
    std::shared_ptr<const TlsContext> tls = nullptr;  // For connecting to https:// URLs.
    // The interval between pings, which is also the timeout for a reply.
    absl::Duration keepalive = absl::Seconds(2);
    EventLoop::Factory start_loop = EventLoop::Start;
    base::Runtime* runtime = base::Runtime::System();
  };
  // Returns ResourceExhausted if no file descriptors are left.
  static absl::StatusOr<std::unique_ptr<Messenger>> Start(const Options& options);
  ~Messenger() override { Stop(); }

  // Returns the member's runtime. The startup steps that run before the member's context exists get
  // it from here.
  base::Runtime* runtime() const { return runtime_; }

  // Registers the handler of `method`, for the connections that begin afterwards. Everything that
  // the handler uses must live until Stop.
  void Serve(const PeerMethod& method, std::function<void(const PeerCallRef&)> handler);
  // Takes over an accepted connection whose TLS handshake, if any, is complete.
  void Accept(Socket socket);

  struct Destination {
    std::string_view url;
    NodeId member = {};  // If 0, any member at the URL is accepted.
  };
  // Opens a call on the connection that is identified as the member's. Otherwise it uses the
  // connection to the URL, and opens one if there is none. It never blocks, and reports any failure
  // as the status of the call.
  PeerCallRef Call(const Destination& to, const PeerMethod& method, absl::Duration timeout);
  // Opens a call without a deadline, on a new connection.
  PeerCallRef CallOnNewConnection(std::string_view url, const PeerMethod& method);

  // Runs `work` on a pool thread. `work` must end the call, and may block until it has ended. If
  // all PeerLimits::kThreads threads are busy, the call is rejected instead.
  void RunOnThread(const PeerCallRef& call, std::function<void()> work);

  // Ends every call, and waits for the threads of RunOnThread. It is idempotent, and must not be
  // called from the loop or from one of those threads.
  void Stop();

  // Returns the number of connections that are identified as a member's and use `protocol` (see
  // PeerCall::protocol).
  size_t CountMembers(std::string_view protocol) const;

  // These cover only accepted connections. Any connection that is not identified as a member's can
  // be evicted, and those without a call go first (Peers N6).
  std::optional<Clock::time_point> idle_since() override;
  bool CloseIdlest() override;
  size_t Count() override;

 private:
  struct Entry {
    std::shared_ptr<PeerConnection> connection;
    Clock::time_point since = Clock::now();
  };

  explicit Messenger(const Options& options)
      : runtime_(options.runtime), common_{ToSteady(options.keepalive)} {}
  // REQUIRES: mutex_ is held.
  std::shared_ptr<PeerConnection> NewConnectionTo(std::string_view url);
  std::vector<Entry> connections() const;
  std::optional<Entry> Idlest() const;
  void Sweep();

  base::Runtime* const runtime_;
  PeerConnection::Common common_;
  // A dummy descriptor, because a loop that watches nothing does not check deadlines either.
  Socket keeps_sweeping_;
  std::shared_ptr<EventLoop> loop_;
  std::unique_ptr<Connector> connector_;

  mutable std::mutex mutex_;  // It is locked before a connection's mutex.
  bool stopping_ = false;
  std::vector<Entry> connections_;  // The oldest comes first.
  base::Pool threads_{runtime_, "hf-peer-call", PeerLimits::kThreads, /*max_waiting=*/0};
};

}  // namespace holdfast::server
