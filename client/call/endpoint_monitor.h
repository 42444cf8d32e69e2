// Probes a client's endpoints, and steers its calls away from silent ones and towards near ones
// (docs/internals/client.md, "Probes").
//
// Probes have connections of their own. On the connection of the calls they would queue behind a
// large request or response, and a member on a slow link would seem silent. A client with a single
// endpoint has no choice to make, and sends none.
//
// Threads: all methods from any thread. Its lock is taken after a call's and before the router's.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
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

namespace holdfast::internal {

class EndpointMonitor final : public EndpointAdvice {
 public:
  static constexpr absl::Duration kProbeDeadline = absl::Seconds(3);

  // Everything that is pointed to outlives the monitor.
  struct Options {
    std::vector<Endpoint> endpoints;
    EventLoop* loop = nullptr;
    Router* router = nullptr;
    Connections* connections = nullptr;
    std::shared_ptr<const base::Clock> clock;  // measures round trips
    uint64_t seed = 0;
    bool prefer_nearest = true;
    std::string address_dir;  // empty: addresses are remembered in memory only
  };
  explicit EndpointMonitor(Options options);

  // Waits for the probes to end. Call it once before the loop stops, and not on the loop's thread.
  void Close();

  // True until the endpoint to begin with is chosen (ProbeRecord::FirstChoice).
  bool choosing() const { return choosing_; }
  // Runs `then` once it is: inside this call, or later under no lock of the monitor's.
  void AfterFirstChoice(absl::AnyInvocable<void() &&> then);

  void OnHeard(size_t endpoint) override { OnHeardAt(endpoint, std::nullopt); }
  // `time` is a base::SteadyNow() of a moment ago, or nullopt for now.
  void OnHeardAt(size_t endpoint, std::optional<absl::Duration> time);
  void OnWaiting(size_t endpoint, absl::Duration waited) override;
  void OnNotConnected(size_t endpoint) override { addresses_.Check(endpoint); }
  bool Avoid(size_t endpoint) const override;
  size_t Instead(size_t endpoint) const override;
  std::optional<size_t> Nearer(size_t current) override;
  uint64_t AddressVersion(size_t endpoint) const override;

  bool IsSilent(size_t endpoint) const { return EndpointFlags(silent_.load())[endpoint]; }
  // Zero if the endpoint is not silent.
  absl::Duration SilentFor(size_t endpoint) const;
  std::optional<absl::Duration> RoundTrip(size_t endpoint) const;

 private:
  struct Line {
    std::shared_ptr<grpc::Channel> channel;  // null: the next probe connects anew
    std::shared_ptr<Rpc> probe;              // null: none is under way
    std::shared_ptr<Rpc> leader_check;       // the same
    absl::Duration has_leader_until;
    bool moved = false;  // `probe` went to the previous address
  };

  bool probes() const { return options_.endpoints.size() > 1; }
  void OnTimer();
  void OnProbeEnd(size_t endpoint, const base::ClockSample& sent, const grpc::Status& status);
  void OnLeaderCheckEnd(size_t endpoint, const grpc::Status& status);
  void OnAddressChanged(size_t endpoint);
  void TellChoice();
  void TakeHeard(size_t endpoint) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Starts the probes that are due, passes on what is known, and sets the timer.
  void Update() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void StartProbe(size_t endpoint) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void SteerCalls(absl::Duration now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  std::optional<size_t> NearerWithLeader(size_t current, absl::Duration now)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  size_t Distance(size_t endpoint) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const Options options_;
  std::vector<std::atomic<int64_t>> heard_ns_;  // by the steady clock
  std::atomic<uint64_t> silent_ = 0;            // as EndpointFlags
  std::atomic<bool> choosing_;

  mutable absl::Mutex mutex_;
  absl::CondVar ended_;
  base::Rng rng_ ABSL_GUARDED_BY(mutex_);
  ProbeRecord record_ ABSL_GUARDED_BY(mutex_);
  std::vector<Line> lines_ ABSL_GUARDED_BY(mutex_);
  size_t in_use_ ABSL_GUARDED_BY(mutex_) = 0;  // by the calls, when the monitor last looked
  ReturnTimer return_ ABSL_GUARDED_BY(mutex_);
  // One for each call that starts within ProbeRecord::kFirstChoiceMax.
  std::vector<absl::AnyInvocable<void() &&>> waiting_ ABSL_GUARDED_BY(mutex_);
  std::shared_ptr<EventLoop::Timer> timer_ ABSL_GUARDED_BY(mutex_);
  absl::Duration timer_at_ ABSL_GUARDED_BY(mutex_);
  bool closed_ ABSL_GUARDED_BY(mutex_) = false;

  AddressKeeper addresses_;  // last: it calls back into everything above
};

}  // namespace holdfast::internal
