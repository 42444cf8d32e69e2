#include "server/maintenance/backup_inquiry.h"

#include <cstdint>

#include <google/protobuf/wrappers.pb.h>

#include "server/peers/peers.h"

namespace holdfast::server {
namespace {

using google::protobuf::Int64Value;

// The request is empty. The reply is the age in seconds, which is negative if it is unknown.
constexpr PeerRpc<Int64Value, Int64Value> kAskBackupAge = {"/holdfast.raft.v1.PeerBackups/Age"};

constexpr absl::Duration kInquiryTimeout = absl::Seconds(5);
constexpr absl::Duration kInquiryInterval = absl::Minutes(1);
constexpr absl::Duration kFirstInquiryInterval = absl::Seconds(5);  // Until a member has answered.
// An answer counts as another backup only if it is newer by more than this. Otherwise its delay
// would advance the time, and the alert on overdue backups would take that for a success.
constexpr int64_t kSameBackupSeconds = 30;

}  // namespace

BackupInquiry::BackupInquiry(const MemberContext& member, MaintenanceService* service)
    : member_(member), service_(*service) {
  kAskBackupAge.Serve(
      member.peers->messenger(), [this](const PeerCallRef& call, const Int64Value&) {
        const int64_t at = service_.backed_up_at();
        Int64Value age;
        age.set_value(at <= 0 ? -1 : absl::ToUnixSeconds(member_.runtime->WallTime()) - at);
        kAskBackupAge.Respond(call, age);
      });
}

void BackupInquiry::StartAsking() {
  timer_.emplace(member_.runtime, [this] { return Ask(); }).Wake();
}

absl::Duration BackupInquiry::Ask() {
  const auto take = [this](const absl::StatusOr<Int64Value>& age) {
    if (age.ok() || absl::IsUnimplemented(age.status())) is_answered_ = true;
    if (!age.ok() || age->value() < 0) return;
    const int64_t at = absl::ToUnixSeconds(member_.runtime->WallTime()) - age->value();
    if (at - kSameBackupSeconds > service_.backed_up_at()) service_.SetBackupTime(at);
  };
  for (const NodeId id : member_.peers->Others())
    member_.peers->Ask(kAskBackupAge, id, {}, kInquiryTimeout, take);
  return is_answered_ ? kInquiryInterval : kFirstInquiryInterval;
}

}  // namespace holdfast::server
