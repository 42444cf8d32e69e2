// Raises the cluster from the version that every peer supports to the newest one, once all members
// have reported that they support that too (Auth G1). An upgrade can thus be abandoned until its
// last member. Only the leader asks, and no call waits for it.
#pragma once

#include <cstdint>

#include "absl/time/time.h"
#include "base/timer.h"
#include "holdfast/command.pb.h"
#include "server/request/background_task.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

// Returns the command by which a member raises the cluster version.
command::v1::Command RaiseVersionCommand(uint32_t version);

class VersionRaiser {
 public:
  explicit VersionRaiser(MemberContext member);
  ~VersionRaiser() { Stop(); }
  VersionRaiser(const VersionRaiser&) = delete;
  VersionRaiser& operator=(const VersionRaiser&) = delete;

  void Stop();

 private:
  absl::Duration Step();
  bool AllSupportNewest();

  const MemberContext member_;
  BackgroundTask waits_;
  base::Timer timer_{member_.runtime, [this] { return Step(); }};
};

}  // namespace holdfast::server
