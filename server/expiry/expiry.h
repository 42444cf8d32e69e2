// The component of a member that makes keys expire (docs/internals/expiry.md). It converts TTLs to
// absolute times. On the leader, it proposes the deletion of expired keys.
//
// Thread-safe.
#pragma once

#include <functional>
#include <optional>
#include <utility>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "base/timer.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/expiry/cluster_clock.h"
#include "server/request/admission.h"
#include "server/request/attribute_gate.h"
#include "server/request/background_task.h"
#include "server/request/request_pipeline.h"
#include "server/rpc/component.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

// Replaces each TTL in `command` with an absolute expiry time. It also removes
// protocol::kAttributesRequiredLease, the invalid lease that makes etcd reject such a put.
//
// `now` is the cluster's time, computed from the members' wall clocks. The function can fail only
// if there is a TTL: with ErrNoLeader if `now` is nullopt, and with FailedPrecondition if the
// members' clocks differ by more than kClockDisagreementMax.
absl::Status ResolveAttributes(const std::optional<ClusterTime>& now,
                               command::v1::Command* command);

class Expiry : public Component, public AttributeGate {
 public:
  // The longest pause between two checks for expired keys.
  static constexpr absl::Duration kPollInterval = absl::Milliseconds(250);

  explicit Expiry(const MemberContext& member) : member_(member) { timer_.Wake(); }
  ~Expiry() override { Expiry::Stop(); }

  void RegisterMetrics(MetricsRegistry* registry) override;
  void Stop() override;

  bool IsOpen() const override { return clock_.IsSettled(); }
  void Open(Done done) override { clock_.WhenSettled(std::move(done)); }
  absl::Status Resolve(command::v1::Command* command) const override {
    return ResolveAttributes(clock_.Now(), command);
  }
  // Returns the cluster's time, or nullopt if the clocks of a majority are not known.
  std::optional<ClusterTime> Now() const override { return clock_.Now(); }

 private:
  // Returns the pause until the next step.
  absl::Duration Step();
  // Proposes one deletion of expired keys. Returns false if none is due or the proposal failed.
  bool DeleteExpiredKeys();

  const MemberContext member_;
  ClusterClock clock_{member_};
  int64_t keys_after_step_ = INT64_MAX;  // Only the timer uses it.
  BackgroundTask task_;
  base::Timer timer_{member_.runtime, [this] { return Step(); }};
};

}  // namespace holdfast::server
