#include "agent/store/time_keeper.h"

#include <optional>

#include "agent/store/member_call.h"
#include "base/boot_identity.h"
#include "base/proto_buffer.h"
#include "etcd/rpc.pb.h"

namespace holdfast::agent {
namespace {

constexpr absl::Duration kTimeCallTimeout = absl::Seconds(2);

}  // namespace

TimeKeeper::TimeKeeper(base::Runtime* runtime, MemberClient* members, const std::string& dir)
    : runtime_(runtime), members_(members) {
  if (!dir.empty()) file_.emplace(dir + "/agent.time", base::BootId(), base::TimeNamespace());
}

void TimeKeeper::Start(bool polls) {
  polls_ = polls;
  if (const auto saved = file_.has_value() ? file_->Read(Uptime()) : std::nullopt)
    clock_->RestoreBootTime(saved->at_boot, saved->is_exact);
  timer_.Wake();
}

absl::Duration TimeKeeper::OnTimer() {
  if (polls_ && clock_->TryStartPoll(Uptime())) QueryTime();
  const absl::Duration uptime = Uptime();
  const std::optional<absl::Time> now = clock_->AgreedTime(uptime);
  if (file_.has_value() && now.has_value()) file_->Write(*now, uptime);
  return kInterval;
}

void TimeKeeper::QueryTime() {
  MemberCall::Start(members_,
                    {.path = std::string(workers_kv::kTimeMethod),
                     .identity = Identity::kAgent,
                     .deadline = runtime_->Now() + kTimeCallTimeout},
                    base::SerializeToBuffer(etcdserverpb::StatusRequest()),
                    [this](const Reply& reply) {
                      const bool was_known = clock_->has_cluster_time();
                      clock_->Record({{}, reply.body, reply.trailers}, Uptime());
                      if (!was_known && clock_->has_cluster_time()) timer_.Wake();
                    });
}

}  // namespace holdfast::agent
