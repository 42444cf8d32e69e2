// The metrics of the table of write sessions. All members report the same table.
#pragma once

#include <atomic>
#include <cstdint>

#include "server/apply/apply_listener.h"
#include "server/metrics/metrics.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class SessionMetrics : public ApplyListener {
 public:
  // Construct it before the Raft node starts.
  explicit SessionMetrics(const MemberContext& member);

  void Register(MetricsRegistry* registry) const;
  void OnApplied(const storage::AppliedState& state, const ApplyEffects& effects,
                 bool events) override;

 private:
  KvStateMachine* const machine_;
  std::atomic<uint64_t> dropped_ = 0;
};

}  // namespace holdfast::server
