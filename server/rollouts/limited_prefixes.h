// The server component that reports the use of limited prefixes, and on the leader drives their
// first count (Limits L2).
#pragma once

#include <string>

#include "absl/functional/function_ref.h"
#include "base/timer.h"
#include "holdfast/rollouts.pb.h"
#include "server/apply/state_machine.h"
#include "server/request/background_task.h"
#include "server/rpc/component.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

// Adds the prefixes that `is_shown` selects, with their use in `view`. Returns an error if the disk
// read fails.
absl::Status ListLimitedPrefixes(const KvStateMachine& machine,
                                 const storage::MvccStore::View& view,
                                 absl::FunctionRef<bool(const std::string&)> is_shown,
                                 v1::RolloutStatusResponse* response);

class LimitedPrefixes : public Component {
 public:
  explicit LimitedPrefixes(const MemberContext& member);
  ~LimitedPrefixes() override { LimitedPrefixes::Stop(); }

  void RegisterMetrics(MetricsRegistry* registry) override;
  void Stop() override {
    waits_.Stop();
    timer_.Stop();
  }

 private:
  absl::Duration CountMore();

  const MemberContext member_;
  BackgroundTask waits_;
  base::Timer timer_;
};

}  // namespace holdfast::server
