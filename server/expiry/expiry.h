// Keys that expire (docs/internals/expiry.md): the first use of attributes, the time that a TTL
// becomes, and the leader's proposals to delete what is due.
//
// Threads: all; one of its own, and the clock's.
#pragma once

#include <functional>
#include <optional>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/expiry/cluster_clock.h"
#include "server/request/admission.h"
#include "server/request/attribute_gate.h"
#include "server/request/errand.h"
#include "server/request/request_pipeline.h"
#include "server/rpc/component.h"

namespace holdfast::server {

// Replaces each TTL by a time, and removes protocol::kAttributesRequiredLease. Errors, only if
// there is a TTL: ErrNoLeader without a time; FailedPrecondition beyond kClockDoubtMax.
absl::Status ResolveAttributes(const std::optional<ClusterTime>& now,
                               command::v1::Command* command);

class Expiry : public Component, public AttributeGate {
 public:
  static constexpr absl::Duration kLookInterval = absl::Milliseconds(250);

  // Asks all members whether they know kAttributesLevel.
  using CheckLevel = std::function<void(Done done)>;
  // What is pointed at outlives this.
  Expiry(const MemberIds& ids, const raft::RaftNode* node, const KvStateMachine* machine,
         RequestPipeline* pipeline, const Admission* admission, Messenger* messenger,
         CheckLevel check_level);
  ~Expiry() override { Expiry::Stop(); }

  void RegisterMetrics(MetricsRegistry* registry) override;
  void Stop() override;

  bool IsOpen() const override { return machine_->has_attributes() && clock_.IsSettled(); }
  void Open(const Caller& caller, const etcdserverpb::PutRequest* put,
            const etcdserverpb::TxnRequest* txn, Done done) override;
  absl::Status Resolve(command::v1::Command* command) const override {
    return ResolveAttributes(clock_.Now(), command);
  }
  std::optional<absl::Time> Now() const override {
    const std::optional<ClusterTime> now = clock_.Now();
    return now.has_value() ? std::optional(now->earliest) : std::nullopt;
  }

 private:
  void RaiseFormat(Done done);
  // False: nothing is due, or the proposal failed.
  bool DeleteSome();

  const raft::RaftNode* const node_;
  const KvStateMachine* const machine_;
  RequestPipeline* const pipeline_;
  const Admission* const admission_;
  const CheckLevel check_level_;
  ClusterClock clock_;
  Errand errand_;
};

}  // namespace holdfast::server
