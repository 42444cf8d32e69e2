// Sends health probes to a client's endpoints, and steers its calls away from unresponsive
// endpoints and towards near ones (docs/internals/client.md, "Probes"). An endpoint is unresponsive
// if a probe is overdue or has timed out, as opposed to being refused. Endpoints are identified by
// their index in the client's EndpointList.
//
// Probes use their own connections. On the connection of the calls they would queue behind a large
// request or response, and a member on a slow network would seem unresponsive. A client with a
// single endpoint has no choice to make, and sends no probes.
//
// All methods are thread-safe. The lock order is: a call's lock, the monitor's, the router's.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include <grpcpp/channel.h>

#include "absl/base/thread_annotations.h"
#include "absl/functional/any_invocable.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "base/clock.h"
#include "base/rng.h"
#include "client/call/address_keeper.h"
#include "client/call/connections.h"
#include "client/call/event_loop.h"
#include "client/call/router.h"
#include "client/call/rpc.h"
#include "client/reach/endpoint_advice.h"
#include "client/reach/probe_record.h"
#include "client/reach/return_timer.h"
#include "client/reach/seen_stores.h"

namespace holdfast::internal {

class EndpointMonitor final : public EndpointAdvice {
 public:
  // A probe that gets no response within this time has timed out.
  static constexpr absl::Duration kProbeDeadline = absl::Seconds(3);

  // The objects that these fields point to must outlive the monitor.
  struct Options {
    std::vector<Endpoint> endpoints;  // As EndpointList::All() returns them.
    size_t configured = 0;            // How many of them are configured.
    EventLoop* loop = nullptr;
    // Chooses the endpoint of each call. The monitor passes it the results of the probes.
    Router* router = nullptr;
    // The connections that the calls use.
    Connections* connections = nullptr;
    SeenStores* stores = nullptr;              // It is told which endpoints can be reached.
    std::shared_ptr<const base::Clock> clock;  // Measures round trips.
    // Seeds the random jitter of the timers.
    uint64_t seed = 0;
    // If false, round trips are ignored, and only unresponsive endpoints are avoided.
    bool prefer_nearest = true;
    // Where the endpoints' IP addresses are saved, for use while DNS is down. If empty, addresses
    // are remembered only in memory.
    std::string address_dir;
    // Runs on the loop's thread, without a lock, soon after a connection for probes has ended.
    std::function<void()> on_connection_lost;
    // If true, even a single endpoint is probed, because the caller has an alternative to it.
    bool probes_single_endpoint = false;
  };
  explicit EndpointMonitor(Options options);

  // Waits for the probes to end. Call it once before the loop stops, and not on the loop's thread.
  void Close();

  // Adds, replaces or removes the learned endpoint with this index, here and in the router. Call it
  // on the loop's thread, and before Close.
  void SetLearned(size_t index, const Endpoint& endpoint);
  // Returns the endpoint that is best for a question of the client's own, leaving out `asked` and
  // those whose probes fail. Returns nullopt if none is left.
  std::optional<size_t> BestToAsk(const EndpointFlags& asked) const;
  // Returns null if the probes have no connection there.
  std::shared_ptr<grpc::Channel> ProbeChannelTo(size_t endpoint) const;

  // While the monitor rests, it measures each endpoint only once in `interval`, and keeps no
  // connection between the probes (Site S11). nullopt ends the rest.
  void Rest(std::optional<absl::Duration> interval);
  // Has every endpoint probed within ProbeRecord::kMeasureEvery, even during a rest.
  void MeasureSoon();

  // Asks each endpoint whether it has a leader, except where one of the members in `leaderless` has
  // responded last.
  void AskForLeader(std::span<const uint64_t> leaderless);
  struct LeaderSearch {
    std::optional<size_t> found;  // The nearest endpoint that has just confirmed a leader.
    bool is_pending = false;      // Some endpoint has yet to respond.
  };
  LeaderSearch FindLeader() const;

  // Returns true while a new client waits for the addresses of its endpoints. No probe is sent and
  // no endpoint is chosen until then.
  bool resolving() const { return resolving_; }
  // Returns true until the initial endpoint has been chosen (ProbeRecord::FirstChoice). That is the
  // first in the list, unless another one responds much sooner.
  bool choosing() const { return choosing_; }
  // Runs `then` once the initial endpoint has been chosen, either inside this call or later. The
  // monitor holds no lock while it runs. Close() drops a callback that is still waiting.
  void AfterFirstChoice(absl::AnyInvocable<void() &&> then);

  // Reports that the endpoint has responded to a call. It is cheap enough for every response.
  void OnResponse(size_t endpoint) override { OnResponseAt(endpoint, std::nullopt); }
  // Like OnResponse. `time` is a recent value of base::SteadyNow(), or nullopt for the current
  // time.
  void OnResponseAt(size_t endpoint, std::optional<absl::Duration> time);
  // Reports that a request has had no response for the time `waited`. The endpoint is probed if it
  // has sent nothing recently.
  void OnWaiting(size_t endpoint, absl::Duration waited) override;
  // Reports a failed or slow connection, so that the endpoint's name and address are checked.
  void OnNotConnected(size_t endpoint) override;
  // Returns true if the endpoint is unresponsive and some other endpoint is not.
  bool ShouldAvoid(size_t endpoint) const override;
  // Returns the nearest other endpoint that is not unresponsive, or `endpoint` if there is none.
  size_t AlternativeTo(size_t endpoint) const override;
  // Returns an endpoint that is much nearer than `current`, once it is known to have a leader, and
  // otherwise nullopt. The first call only starts that check, so the caller must ask again within a
  // few seconds.
  std::optional<size_t> FindNearer(size_t current) override;
  // Returns a number that changes whenever new connections to the endpoint go to another address.
  uint64_t AddressVersion(size_t endpoint) const override;
  bool Responds(size_t endpoint) const override;
  uint64_t MemberAt(size_t endpoint) const override { return member_ids_[endpoint]; }

  // Returns true if the endpoint is unresponsive or refuses connections.
  bool HasFailed(size_t endpoint) const;
  bool IsUnresponsive(size_t endpoint) const {
    return EndpointFlags(unresponsive_.load())[endpoint];
  }
  // Returns how long the endpoint has been unresponsive, or zero if it is not.
  absl::Duration UnresponsiveFor(size_t endpoint) const;
  // Returns the round trip that the probes have measured, or nullopt if there is no measurement.
  std::optional<absl::Duration> RoundTrip(size_t endpoint) const;

 private:
  struct ProbeChannel {
    std::shared_ptr<grpc::Channel> channel;  // If null, the next probe opens a new connection.
    std::shared_ptr<Rpc> probe;              // Null if no probe is in flight.
    std::shared_ptr<Rpc> leader_check;       // Null if no leader check is in flight.
    absl::Duration has_leader_until;
    absl::Duration used_at;  // When the last probe or leader check began.
    bool moved = false;      // True if `probe` was sent to the endpoint's previous address.
    bool was_connected = false;
    uint64_t replacements = 0;  // How often a learned endpoint has taken or left this index.
  };

  bool sends_probes() const { return sends_probes_.load(std::memory_order_relaxed); }
  bool HasLostConnection() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void OnTimer();
  void OnProbeEnd(size_t endpoint, const base::ClockSample& sent, const grpc::Status& status);
  void OnLeaderCheckEnd(size_t endpoint, const grpc::Status& status);
  void OnFirstAddresses();
  void OnAddressChanged(size_t endpoint);
  void NotifyFirstChoice();
  void RecordLastResponse(size_t endpoint) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Starts the probes that are due, passes the results to the router, and sets the timer.
  void Update() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void StartProbe(size_t endpoint) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void StartLeaderCheck(size_t endpoint) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  const std::shared_ptr<grpc::Channel>& UseChannel(size_t endpoint)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void CloseIfUnused(size_t endpoint) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void SteerCalls(absl::Duration now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  std::optional<size_t> NearerWithLeader(size_t current, absl::Duration now)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  size_t Distance(size_t endpoint) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const Options options_;
  std::atomic<size_t> count_;  // Of the endpoints, without the vacant indexes.
  std::atomic<bool> sends_probes_;
  // For each endpoint, by the steady clock.
  std::array<std::atomic<int64_t>, kEndpointsMax> last_response_ns_ = {};
  std::array<std::atomic<uint64_t>, kEndpointsMax> member_ids_ = {};
  std::atomic<uint64_t> unresponsive_ = 0;  // The bits of an EndpointFlags.
  std::atomic<bool> resolving_;
  std::atomic<bool> choosing_;

  mutable absl::Mutex mutex_;
  absl::CondVar ended_;
  std::vector<Endpoint> endpoints_ ABSL_GUARDED_BY(mutex_);
  base::Rng rng_ ABSL_GUARDED_BY(mutex_);
  ProbeRecord record_ ABSL_GUARDED_BY(mutex_);
  std::vector<ProbeChannel> probe_channels_ ABSL_GUARDED_BY(mutex_);
  size_t in_use_ ABSL_GUARDED_BY(mutex_) = 0;  // The endpoint that calls used at the last update.
  ReturnTimer return_timer_ ABSL_GUARDED_BY(mutex_);
  // The calls that start within AddressKeeper::kFirstAddressWaitMax and
  // ProbeRecord::kFirstChoiceMax.
  std::vector<absl::AnyInvocable<void() &&>> waiting_ ABSL_GUARDED_BY(mutex_);
  std::shared_ptr<EventLoop::Timer> timer_ ABSL_GUARDED_BY(mutex_);
  absl::Duration timer_at_ ABSL_GUARDED_BY(mutex_);
  bool closed_ ABSL_GUARDED_BY(mutex_) = false;
  bool is_resting_ ABSL_GUARDED_BY(mutex_) = false;

  AddressKeeper addresses_;  // Declared last, because its callback uses the members above.
};

}  // namespace holdfast::internal
