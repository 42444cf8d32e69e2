// A backup job reports its success only to its own endpoints. So a member that has joined later
// keeps asking the others how long ago that was. They exchange ages, which need no common clock.
#pragma once

#include <atomic>
#include <optional>

#include "base/timer.h"
#include "server/maintenance/maintenance_service.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class BackupInquiry {
 public:
  // Answers the other members. `service` has the time of the last backup, and must outlive this.
  BackupInquiry(const MemberContext& member, MaintenanceService* service);

  void StartAsking();
  void Stop() { timer_.reset(); }

 private:
  absl::Duration Ask();

  const MemberContext member_;
  MaintenanceService& service_;
  std::atomic<bool> is_answered_ = false;
  std::optional<base::Timer> timer_;
};

}  // namespace holdfast::server
