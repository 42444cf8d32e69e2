// Manages all connections between this member and its peers, on one event loop. It finds or opens
// the connection for an outgoing call, and dispatches incoming calls to their handlers
// (docs/internals/peers.md). A connection is "identified" as a member's while one of its calls, in
// practice that member's Raft stream, has named the member with PeerCall::IdentifyMember.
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
#include "wire/link/connector.h"
#include "wire/link/limits.h"
#include "wire/link/peer_call.h"
#include "wire/link/peer_connection.h"
#include "wire/net/idle_connections.h"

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
  // Starts the event loop. The Messenger does not listen: incoming connections come from Accept.
  // Returns ResourceExhausted if no file descriptors are left.
  static absl::StatusOr<std::unique_ptr<Messenger>> Start(const Options& options);
  ~Messenger() override { Stop(); }

  // Returns Options::runtime, the member's source of time and threads. The startup steps that run
  // before the member's other components exist get it from here.
  base::Runtime* runtime() const { return runtime_; }

  // The incarnation of this member's store, or 0 while it is unknown. The Messenger only keeps it
  // for the code that makes and serves calls. Set it before any other thread asks for it.
  void SetIncarnation(std::function<uint64_t()> source) { incarnation_ = std::move(source); }
  uint64_t incarnation() const { return incarnation_ ? incarnation_() : 0; }

  // Registers the handler of `method`, for the connections that begin afterwards. The handler gets
  // each incoming call of that method, and a call of a method without a handler fails with
  // Unimplemented. Everything that the handler uses must live until Stop.
  void Serve(const PeerMethod& method, std::function<void(const PeerCallRef&)> handler);
  // Takes over an accepted connection whose TLS handshake, if any, is complete.
  void Accept(Socket socket);

  struct Destination {
    std::string_view url;  // The member's peer URL, such as http://HOST:PORT.
    // The member whose identified connection is preferred, or 0 to go by the URL alone. The
    // Messenger does not check which member responds at the URL.
    NodeId member = {};
  };
  // Opens a call on the connection that is identified as that of `to.member`. Without one, it uses
  // the connection to `to.url`, and opens one if there is none. It never blocks, and reports any
  // failure as the status of the call. The result is never null. The call ends with
  // DeadlineExceeded after `timeout`, which may be absl::InfiniteDuration().
  PeerCallRef Call(const Destination& to, const PeerMethod& method, absl::Duration timeout);
  // Opens a call without a deadline, on a new connection.
  PeerCallRef CallOnNewConnection(std::string_view url, const PeerMethod& method);

  // Runs `work` on a pool thread. `work` must end the call, and may block until it has ended. If
  // all PeerLimits::kThreads threads are busy, the call ends with ResourceExhausted instead, and
  // after Stop with Unavailable. `work` does not run then.
  void RunOnThread(const PeerCallRef& call, std::function<void()> work);

  // Ends every call, and waits for the threads of RunOnThread. It is idempotent, and must not be
  // called from the loop or from one of those threads.
  void Stop();

  // Returns the number of connections that are identified as a member's and use `protocol`. That is
  // "frames" for Holdfast's own protocol, or "tls" for the same over TLS.
  size_t CountMembers(std::string_view protocol) const;

  // These let the acceptor free a file descriptor, and cover only accepted connections. Any
  // connection that is not identified as a member's can be evicted, and those without a call go
  // first (Peers N6). idle_since returns when the connection that CloseIdlest would close was
  // accepted, or nullopt if none can be evicted.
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
  std::function<uint64_t()> incarnation_;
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
