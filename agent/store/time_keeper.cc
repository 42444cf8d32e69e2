#include "agent/store/time_keeper.h"

#include <fmt/format.h>

#include <optional>
#include <vector>

#include "absl/strings/str_split.h"
#include "agent/store/member_call.h"
#include "base/boot_identity.h"
#include "base/proto_buffer.h"
#include "base/user_text.h"
#include "client/disk/record_log.h"
#include "etcd/rpc.pb.h"

namespace holdfast::agent {
namespace {

constexpr char kTimeFileFormat[] = "1";
constexpr absl::Duration kTimeCallTimeout = absl::Seconds(2);

std::string NameOfBoot() {
  const std::string id = base::BootId();
  return id.empty() ? "" : id + base::TimeNamespace();
}

}  // namespace

TimeKeeper::TimeKeeper(base::Runtime* runtime, MemberClient* members, const std::string& dir)
    : runtime_(runtime),
      members_(members),
      path_(dir.empty() ? "" : dir + "/agent.time"),
      boot_(NameOfBoot()) {}

void TimeKeeper::Start(bool polls) {
  polls_ = polls;
  if (!path_.empty()) Load();
  timer_.Wake();
}

absl::Duration TimeKeeper::OnTimer() {
  if (polls_ && clock_->TryStartPoll(Uptime())) QueryTime();
  if (!path_.empty()) Save();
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

void TimeKeeper::Load() {
  const auto content = internal::RecordLog(path_).Read();
  if (!content.ok() || content->records.empty()) return;
  const std::vector<std::string> fields =
      absl::StrSplit(content->records.front(), absl::MaxSplits(' ', 3));
  if (fields.size() != 4 || fields[0] != kTimeFileFormat) return;
  const absl::StatusOr<int64_t> time_ms = base::ParseInteger<int64_t>(fields[1]);
  const absl::StatusOr<int64_t> uptime_ms = base::ParseInteger<int64_t>(fields[2]);
  if (!time_ms.ok() || !uptime_ms.ok()) return;
  if (!boot_.empty() && fields[3] == boot_) {
    clock_->RestoreBootTime(absl::FromUnixMillis(*time_ms) - absl::Milliseconds(*uptime_ms), true);
  } else {
    clock_->RestoreBootTime(absl::FromUnixMillis(*time_ms) - Uptime(), /*is_exact=*/false);
  }
}

void TimeKeeper::Save() const {
  const absl::Duration uptime = Uptime();
  const std::optional<absl::Time> now = clock_->AgreedTime(uptime);
  if (!now.has_value()) return;
  // After a failure, the earlier file is still correct. The mirrors report a failing disk.
  internal::RecordLog(path_)
      .Replace({fmt::format("{} {} {} {}", kTimeFileFormat, absl::ToUnixMillis(*now),
                            absl::ToInt64Milliseconds(uptime), boot_)})
      .IgnoreError();
}

}  // namespace holdfast::agent
