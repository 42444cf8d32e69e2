// What the calls of one client share, and their register: none is forgotten when the client goes.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include <grpcpp/channel.h>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "base/clock.h"
#include "client/call/call.h"
#include "client/call/call_stats.h"
#include "client/call/connections.h"
#include "client/call/endpoint_monitor.h"
#include "client/call/event_loop.h"
#include "client/call/exchange_link.h"
#include "client/call/hedge_queue.h"
#include "client/call/logins.h"
#include "client/call/member_follower.h"
#include "client/call/router.h"
#include "client/call/site_monitor.h"
#include "client/config/endpoint.h"
#include "client/reach/endpoint_list.h"
#include "client/reach/seen_stores.h"
#include "holdfast/options.h"

namespace holdfast::internal {

// Threads: all methods from any thread.
class Dispatcher {
 public:
  // REQUIRES: options.Validate() is OK.
  explicit Dispatcher(const ClientOptions& options);
  // While this is set, a new dispatcher on this thread has the password and the TLS keys of that
  // one.
  // A worker that has dropped its privileges may be unable to read their files.
  static inline thread_local const Dispatcher* parent = nullptr;
  // While this is set, a new dispatcher on this thread does not follow the members.
  static inline thread_local bool has_fixed_endpoints = false;
  // REQUIRES: Close() was called.
  ~Dispatcher() = default;

  // Cancels every call, waits until every `done` has run, stops the thread. Once; REQUIRES: not on
  // the loop's thread.
  void Close();

  // Begins to learn further endpoints from the members; see MemberFollower::Start. Call it once.
  void FollowMembers(bool has_mirrors);

  // Cancels the calls that are in flight, and does not wait for them.
  void CancelCalls();

  // Like Close, but also releases every object of gRPC. The logins, the counters and the known
  // stores remain. Nothing may use the dispatcher until Reconnect.
  void Disconnect();
  void Reconnect();

  // `done` runs exactly once, on the loop's thread and never inside Start. Two exceptions: a call
  // started from a callback while the client goes away is answered CANCELLED at once; and one in a
  // child process, where the loop's thread is not, is answered AfterFork() at once.
  void Start(CallSpec&& spec, Call::Done&& done);

  // False after a fork(), in the child: nothing but Start and AfterFork may be used.
  bool InOwnProcess() const;
  static absl::Status AfterFork();

  // What the calls came to, and what this client thinks of its endpoints: for people, a line each;
  // and as figures in the Prometheus text format, each family with its HELP and TYPE.
  void DumpTo(std::string* out);
  void MetricsTo(std::string* out);

  // Of the endpoints that speak TLS; null: none does.
  TlsFiles* tls() const;
  // Null: the client has no credentials.
  Logins* logins() const { return logins_.get(); }

  SeenStores& stores() { return stores_; }

  // Null unless the client's mirrors use site agents.
  SiteMonitor* site_monitor() { return network_->site_monitor.get(); }
  MemberFollower& follower() { return network_->follower; }
  // Closes the connections of the calls that none has used since the last time.
  void CloseIdleConnections();

  // For Call only.
  bool IsClosing() const;
  void Forget(const Call& call);
  EventLoop& loop() { return network_->loop; }
  Router& router() { return network_->router; }
  const EndpointList& endpoints() const { return endpoints_; }
  // `owner` is told exactly once, never inside this.
  TryHandle StartTry(size_t endpoint, const std::shared_ptr<grpc::Channel>& channel,
                     RpcRequest request, std::shared_ptr<TryOwner> owner, bool hedge);
  Connections& connections() { return network_->connections; }
  EndpointMonitor& monitor() { return network_->monitor; }
  const EndpointMonitor& monitor() const { return network_->monitor; }
  CallStats& stats() { return stats_; }
  HedgeQueue& hedges() { return network_->hedges; }
  const std::shared_ptr<const base::Clock>& clock() const { return clock_; }
  const RetryPolicy& policy() const { return policy_; }
  double max_clock_slow() const { return max_clock_slow_; }

 private:
  struct Network {
    Network(Dispatcher& owner, const std::vector<Endpoint>& endpoints,
            const ClientOptions& options);

    Connections connections;  // In the order of the endpoints.
    Router router;
    EventLoop loop;
    HedgeQueue hedges{&loop};
    MemberFollower follower;  // Before the monitor, which calls it.
    EndpointMonitor monitor;
    // For each possible index; none without ClientOptions::batch_stream.
    std::vector<std::unique_ptr<ExchangeLink>> links;
    std::unique_ptr<SiteMonitor> site_monitor;
  };

  std::unique_ptr<Network> MakeNetwork();
  // One timer looks after all slow calls, because nearly every call ends long before it is slow.
  void ArmSweep() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Sweep();

  const uint64_t process_;
  const RetryPolicy policy_;
  const double max_clock_slow_;
  const std::shared_ptr<const base::Clock> clock_;
  const bool follows_members_;
  EndpointList endpoints_;                   // shuffled
  const std::vector<Endpoint> site_agents_;  // Likewise.
  SeenStores stores_;                        // The monitor of each Network reports to it.
  MemberFollower::State following_;
  CallStats stats_;
  const ClientOptions network_options_;
  std::unique_ptr<Network> network_;  // Null while disconnected.
  std::unique_ptr<Logins> logins_;

  mutable absl::Mutex mutex_;
  absl::CondVar empty_;
  bool closing_ ABSL_GUARDED_BY(mutex_) = false;
  // The calls under way, each in a place of its own that it knows; and the places that are free.
  std::vector<std::shared_ptr<Call>> calls_ ABSL_GUARDED_BY(mutex_);
  std::vector<size_t> free_ ABSL_GUARDED_BY(mutex_);
  std::shared_ptr<EventLoop::Timer> sweep_ ABSL_GUARDED_BY(mutex_);  // null: none is set
};

}  // namespace holdfast::internal
