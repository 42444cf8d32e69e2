// All links of one member, on one loop: finds the link for a call, or dials one, and gives the
// calls that come to whoever serves them (docs/internals/peers.md).
//
// Threads: all. Handlers run on the loop and must not block; what has to, goes to RunOnThread.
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
#include "wire/link/link.h"
#include "wire/link/link_call.h"

namespace holdfast::server {

class Messenger final : public IdleConnections {
 public:
  struct Options {
    std::shared_ptr<const TlsContext> tls = nullptr;  // to dial https:// URLs
    // One ping an interval, and one interval for its answer.
    absl::Duration keepalive = absl::Seconds(2);
    EventLoop::Factory start_loop = EventLoop::Start;
    base::Runtime* runtime = base::Runtime::System();
  };
  // ResourceExhausted: no descriptors.
  static absl::StatusOr<std::unique_ptr<Messenger>> Start(const Options& options);
  ~Messenger() override { Stop(); }

  // The member's, also for the steps of its start, which come before its context.
  base::Runtime* runtime() const { return runtime_; }

  // For the links that begin afterwards. What the handler uses lives until Stop.
  void Serve(const LinkMethod& method, std::function<void(const LinkCallRef&)> handler);
  // A connection whose handshake, if any, is done.
  void Accept(Socket socket);

  struct Destination {
    std::string_view url;
    NodeId member = {};  // 0: whoever is there
  };
  // Over the link that is vouched for as the member's; else over the one to the URL, which is
  // dialed if there is none. Never blocks: whatever goes wrong is the status of the call.
  LinkCallRef Call(const Destination& to, const LinkMethod& method, absl::Duration timeout);
  // Over a new link, and without a deadline.
  LinkCallRef Dial(std::string_view url, const LinkMethod& method);

  // `work` ends the call, and may block until that is over. Beyond LinkLimits::kThreads the call is
  // refused instead.
  void RunOnThread(const LinkCallRef& call, std::function<void()> work);

  // Ends every call, and waits for the threads. Idempotent; not from the loop or such a thread.
  void Stop();

  // Links that are vouched for, and speak this (LinkCall::protocol).
  size_t CountMembers(std::string_view protocol) const;

  // Of accepted links. Any that nobody vouches for can go, those without a call first (Peers N6).
  std::optional<Clock::time_point> idle_since() override;
  bool CloseIdlest() override;
  size_t Count() override;

 private:
  struct Entry {
    std::shared_ptr<PeerLink> link;
    Clock::time_point since = Clock::now();
  };

  explicit Messenger(const Options& options)
      : runtime_(options.runtime), common_{ToSteady(options.keepalive)} {}
  // REQUIRES: mutex_ is held.
  std::shared_ptr<PeerLink> NewLinkTo(std::string_view url);
  std::vector<Entry> links() const;
  std::optional<Entry> Idlest() const;
  void Sweep();

  base::Runtime* const runtime_;
  PeerLink::Common common_;
  Socket keeps_sweeping_;  // a loop that watches nothing has no deadlines either
  std::shared_ptr<EventLoop> loop_;
  std::unique_ptr<Connector> connector_;

  mutable std::mutex mutex_;  // before a link's
  bool stopping_ = false;
  std::vector<Entry> links_;  // the oldest first
  base::Pool threads_{runtime_, "hf-peer-call", LinkLimits::kThreads, /*max_waiting=*/0};
};

}  // namespace holdfast::server
