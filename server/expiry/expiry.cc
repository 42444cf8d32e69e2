#include "server/expiry/expiry.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "absl/functional/function_ref.h"
#include "protocol/key_attributes.h"
#include "server/metrics/metrics.h"
#include "server/request/write_metadata.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

// The pause after a step, as a multiple of the step's duration. Workers KV hides expired keys
// anyway, so deletion leaves most of the time to other writes. The shorter pause applies only while
// keys are written faster than they are deleted, and still lets slower members keep up.
constexpr double kPausePerStepTime = 6;
constexpr double kHurriedPausePerStepTime = 0.5;

void ForEachPutIn(etcdserverpb::TxnRequest* txn,
                  absl::FunctionRef<void(etcdserverpb::PutRequest*)> visit) {
  for (auto* branch : {txn->mutable_success(), txn->mutable_failure()}) {
    for (etcdserverpb::RequestOp& op : *branch) {
      if (op.has_request_put()) visit(op.mutable_request_put());
      if (op.has_request_txn()) ForEachPutIn(op.mutable_request_txn(), visit);
    }
  }
}

absl::Status CheckClusterTime(const std::optional<ClusterTime>& now) {
  if (!now.has_value()) return ErrNoLeader();
  if (now->IsAgreed()) return absl::OkStatus();
  return absl::FailedPreconditionError(fmt::format(
      "holdfast: a TTL cannot be counted, because the clocks of the members that respond differ by "
      "{} s; nothing was written: correct the wrong clock, or start the other members",
      absl::ToInt64Seconds(now->latest - now->earliest)));
}

}  // namespace

absl::Status ResolveAttributes(const std::optional<ClusterTime>& now,
                               command::v1::Command* command) {
  absl::Status status;
  const auto resolve = [&](etcdserverpb::PutRequest* put) {
    if (protocol::RequiresAttributes(*put)) {
      put->clear_lease();
      put->clear_ignore_lease();
    }
    if (put->holdfast_ttl() == 0) return;
    status = CheckClusterTime(now);
    if (!status.ok()) return;
    // Rounded up, so that the key lives for at least its TTL.
    const int64_t start = absl::ToUnixSeconds(now->latest + now->may_lag_by) + 1;
    put->set_holdfast_expires(start + put->holdfast_ttl());
    put->clear_holdfast_ttl();
  };
  if (command->has_put()) resolve(command->mutable_put());
  if (command->has_txn()) ForEachPutIn(command->mutable_txn(), resolve);
  return status;
}

absl::Duration Expiry::Step() {
  const absl::Duration start = member_.runtime->Now();
  if (!DeleteExpiredKeys()) {
    keys_after_step_ = INT64_MAX;
    return kPollInterval;
  }
  const int64_t keys = member_.machine->store()->expiry().keys;
  const bool falls_behind = keys >= std::exchange(keys_after_step_, keys);
  const absl::Duration took = member_.runtime->Now() - start;
  return std::min(took * (falls_behind ? kHurriedPausePerStepTime : kPausePerStepTime),
                  kPollInterval);
}

void Expiry::Stop() {
  task_.Stop();
  timer_.Stop();
  clock_.Stop();
}

void Expiry::RegisterMetrics(MetricsRegistry* registry) {
  registry->AddGauge("holdfast_expiring_keys", "Keys that have a time of expiry.", [this] {
    return static_cast<double>(member_.machine->store()->expiry().keys);
  });
  registry->AddGauge(
      "holdfast_clock_offset_seconds",
      "How far this member's wall clock is ahead of the cluster's time.", [this] {
        const std::optional<ClusterTime> now = clock_.Now();
        if (!now.has_value()) return 0.0;
        // The offset is 0 between `earliest` and `latest`, where no majority contradicts this
        // clock.
        const absl::Time wall = member_.runtime->WallTime();
        return absl::ToDoubleSeconds(wall - std::clamp(wall, now->earliest, now->latest));
      });
  registry->AddGauge(
      "holdfast_clock_doubt_seconds",
      "How far the clocks of the members that respond differ, if no majority agrees.", [this] {
        const std::optional<ClusterTime> now = clock_.Now();
        return now.has_value() ? absl::ToDoubleSeconds(now->latest - now->earliest) : 0.0;
      });
  registry->AddGauge(
      "holdfast_clock_seconds", "This member's wall clock, in Unix seconds.",
      [this] { return absl::ToDoubleSeconds(member_.runtime->WallTime() - absl::UnixEpoch()); });
}

bool Expiry::DeleteExpiredKeys() {
  if (member_.node->status().role != raft::Role::kLeader) return false;
  const std::optional<absl::Time> now = clock_.DeletableUntil();
  if (!now.has_value()) return false;
  const int64_t until = absl::ToUnixSeconds(*now);
  if (!member_.machine->store()->expiry().MayBeDue(until)) return false;
  command::v1::Note note;
  note.set_kind(command::v1::Note::EXPIRY);
  command::v1::Command command;
  command.set_note(EncodeWithTime(note, member_.runtime->WallTime()));
  command.mutable_expire()->set_until(until);
  return task_.Propose(*member_.pipeline, std::move(command)).ok();
}

}  // namespace holdfast::server
