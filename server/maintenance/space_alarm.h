// Raises this member's NOSPACE alarm, and withdraws it if the member raised it for its disk.
//
// The replicated alarm has no cause, so an empty file in the data directory marks one that is for
// the disk. An alarm for the quota, or one that a client has set, stays until it is disarmed.
//
// Thread-safe. No method waits for the cluster, so call it again until it has had its effect.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <string>

#include "absl/time/time.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class SpaceAlarm {
 public:
  enum class Cause : uint8_t { kQuota, kDisk };
  // The pause after a proposal that has failed.
  static constexpr absl::Duration kRetry = absl::Seconds(1);

  SpaceAlarm(MemberContext member, std::string data_dir);

  void Raise(Cause cause);
  void WithdrawIfForDisk();
  // Clears the disk alarms of members that cannot do so, because they are down or have paused.
  void ClearAbandoned();

  // True from Raise until the alarm is in force.
  bool is_due() const { return proposal_->is_due; }
  // True from Raise(kDisk) until the alarm is known to be withdrawn.
  bool is_for_disk() const { return is_for_disk_; }

 private:
  enum class Stage : uint8_t { kIdle, kInFlight, kFailed, kWithdrawn };
  // Shared with the pipeline's callback, which may outlive this object.
  struct Proposal {
    std::atomic<bool> is_due = false;
    std::atomic<Stage> stage = Stage::kIdle;
  };

  // These require mutex_.
  bool MayPropose();
  void Propose(NodeId member, bool active, const std::shared_ptr<Proposal>& proposal) const;
  void SetForDisk(bool is_for_disk);

  const MemberContext member_;
  const std::string data_dir_;
  const std::shared_ptr<Proposal> proposal_ = std::make_shared<Proposal>();
  std::mutex mutex_;
  std::atomic<bool> is_for_disk_;
  std::map<NodeId, std::shared_ptr<Proposal>> abandoned_;
  absl::Duration retry_at_ = -absl::InfiniteDuration();
};

}  // namespace holdfast::server
