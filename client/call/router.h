// Everything that the calls of one client share when they decide what to send where: the endpoints'
// health, the retry budget, the gate of the ladders.
#pragma once

#include <cstddef>
#include <memory>
#include <optional>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "base/clock.h"
#include "base/rng.h"
#include "client/call/endpoint_set.h"
#include "client/call/fresh_gate.h"
#include "client/call/hedge.h"
#include "client/call/outcome.h"
#include "client/call/retry_budget.h"
#include "holdfast/options.h"

namespace holdfast::internal {

// Threads: all methods from any thread; one lock, held for arithmetic only.
class Router {
 public:
  Router(size_t endpoint_count, const RetryPolicy& policy, const HedgePolicy& hedge,
         std::shared_ptr<const base::Clock> clock, uint64_t seed, const EndpointFlags& vacant = {});

  // Every call, once, before its first attempt.
  void OnCall();

  enum class Pay {
    kFree,   // the call's first attempt that leaves this process
    kToken,  // a retry
    kDebt,   // a retry that must not be refused
  };
  struct Choice {
    // kPushedBack: every endpoint has asked to be left alone.
    enum class Kind { kTry, kAllTried, kNoBudget, kPushedBack } kind = Kind::kAllTried;
    size_t endpoint = 0;         // of kTry
    bool healthy_left = false;   // of kNoBudget: a healthy endpoint was left untried
    absl::Duration retry_after;  // of kNoBudget and kPushedBack
  };
  // `now`: on the boot clock of this client's clock.
  Choice Choose(bool needs_quorum, const EndpointFlags& tried, Pay pay, absl::Duration now);
  // Whether Choose would find a healthy endpoint, if the budget allowed it.
  bool HealthyLeft(bool needs_quorum, const EndpointFlags& tried);
  void Refund();
  // The endpoint asks to be left alone: nothing is tried again there before that, by any call. What
  // was never sent to anybody may still go there if there is no other.
  void OnPushBack(size_t endpoint, absl::Duration for_now);
  // A read begins that may be hedged: after how long; nullopt: not this one.
  std::optional<absl::Duration> BeginHedgeable();
  // Where a hedge goes, paid for; nullopt: nowhere. `tried`: where the read was sent before.
  std::optional<size_t> ChooseHedge(bool needs_quorum, const EndpointFlags& tried);
  void OnReadTime(absl::Duration time);
  void Report(size_t endpoint, Outcome outcome, bool needs_quorum);
  absl::Duration Jitter(int n);
  // What is thought of an endpoint now, for people.
  struct EndpointView {
    bool in_use = false;
    bool reachable = true;
    bool quorum_suspect = false;
    absl::Duration alone_for = absl::ZeroDuration();
  };
  EndpointView View(size_t endpoint);
  // Whether requests that need a quorum have only failed for longer than the policy's patience.
  bool QuorumGivenUp();

  // For the EndpointMonitor. Choose skips silent endpoints. If all are silent it still offers them,
  // because the fault may be the probes', unless the quorum is needed and has been given up.
  void SetProbed(const EndpointFlags& silent, const std::vector<size_t>& distances);
  // Adds, replaces or removes the endpoint with this index.
  void SetPresent(size_t endpoint, bool is_present);
  size_t InUse();
  void Use(size_t endpoint);

  // A call that waits for a failover notes served(), and later asks whether some endpoint has
  // served a write or a linearizable read since then.
  uint64_t served();
  std::optional<size_t> ServedSince(uint64_t served);
  // False in a long outage: the quorum is given up, or a call has waited for a failover in vain.
  bool FailoverExpected();
  void OnNoFailover();

  FreshGate::Pass EnterFreshGate();
  // The endpoint has served a write or a linearizable read.
  void OnFresh(size_t endpoint);
  void OnNotFresh();
  void OnProbeOver();

 private:
  // `tried`, and those that ask to be left alone.
  EndpointFlags LeavingAlone(const EndpointFlags& tried, absl::Duration now) const
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  bool GivenUp(absl::Duration now) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  absl::Duration Now() const { return absl::Nanoseconds(clock_->Sample().boot_ns); }

  const RetryPolicy policy_;
  const std::shared_ptr<const base::Clock> clock_;
  absl::Mutex mutex_;
  base::Rng rng_ ABSL_GUARDED_BY(mutex_);
  EndpointSet endpoints_ ABSL_GUARDED_BY(mutex_);
  RetryBudget budget_ ABSL_GUARDED_BY(mutex_);
  FreshGate gate_ ABSL_GUARDED_BY(mutex_);
  Hedger hedger_ ABSL_GUARDED_BY(mutex_);
  // As each has asked. It is infinite for a vacant index.
  std::vector<absl::Duration> alone_until_ ABSL_GUARDED_BY(mutex_);
  std::optional<absl::Duration> quorum_failing_since_ ABSL_GUARDED_BY(mutex_);
  uint64_t served_ ABSL_GUARDED_BY(mutex_) = 0;
  size_t served_by_ ABSL_GUARDED_BY(mutex_) = 0;
  bool waited_in_vain_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace holdfast::internal
