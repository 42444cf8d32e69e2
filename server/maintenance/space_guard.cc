#include "server/maintenance/space_guard.h"

#include <sys/statvfs.h>

#include <algorithm>
#include <atomic>
#include <mutex>
#include <utility>

#include <fmt/format.h>

#include "base/log.h"
#include "base/strings.h"
#include "base/timer.h"

namespace holdfast::server {
namespace {

double Mib(uint64_t bytes) { return static_cast<double>(bytes) / (1 << 20); }

}  // namespace

std::optional<DiskSpace> ReadDiskSpace(const std::string& dir) {
  struct statvfs found = {};
  if (statvfs(dir.c_str(), &found) != 0) return std::nullopt;
  return DiskSpace{.free_bytes = uint64_t{found.f_bavail} * found.f_frsize,
                   .total_bytes = uint64_t{found.f_blocks} * found.f_frsize};
}

SpaceLimits LimitsAtStart(SpaceLimits configured, const std::optional<DiskSpace>& disk) {
  if (configured.quota_bytes <= 0 && !configured.reserve_bytes.has_value() && disk.has_value() &&
      disk->free_bytes >= SpaceLimits::kAmpleFreeBytes) {
    configured.reserve_bytes = SpaceLimits::kAmpleReserveBytes;
  }
  return configured;
}

bool AllowsLargeCompactions(const SpaceLimits& limits) {
  return limits.quota_bytes <= 0 &&
         limits.reserve_bytes.value_or(0) >= SpaceLimits::kAmpleReserveBytes;
}

uint64_t ReserveOf(const SpaceLimits& limits, uint64_t total_bytes) {
  if (limits.reserve_bytes.has_value()) {
    return static_cast<uint64_t>(std::max<int64_t>(*limits.reserve_bytes, 0));
  }
  return std::min<uint64_t>(SpaceLimits::kDefaultReserveBytes,
                            total_bytes / SpaceLimits::kDefaultReservePart);
}

std::optional<std::string> Shortage(const SpaceLimits& limits, const std::optional<DiskSpace>& disk,
                                    uint64_t store_bytes) {
  if (limits.quota_bytes > 0 && store_bytes >= static_cast<uint64_t>(limits.quota_bytes)) {
    return fmt::format(
        "the store uses {:.1f} MiB, and the quota is {:.1f} MiB (--quota-backend-bytes)",
        Mib(store_bytes), Mib(static_cast<uint64_t>(limits.quota_bytes)));
  }
  if (!disk.has_value()) return std::nullopt;
  const uint64_t reserve = ReserveOf(limits, disk->total_bytes);
  if (disk->free_bytes < reserve) {
    return fmt::format(
        "{:.1f} MiB are free on the disk of the data directory, and the reserve is {:.1f} MiB "
        "(--disk-reserve-bytes)",
        Mib(disk->free_bytes), Mib(reserve));
  }
  return std::nullopt;
}

int64_t RoomLeft(const SpaceLimits& limits, const std::optional<DiskSpace>& disk,
                 uint64_t store_bytes) {
  int64_t room = Admission::kNoLimit;
  if (limits.quota_bytes > 0) room = limits.quota_bytes - static_cast<int64_t>(store_bytes);
  const uint64_t reserve = disk.has_value() ? ReserveOf(limits, disk->total_bytes) : 0;
  if (reserve > 0) room = std::min(room, static_cast<int64_t>(disk->free_bytes - reserve));
  return room;
}

std::optional<double> CapacityOf(const SpaceLimits& limits, const std::optional<DiskSpace>& disk,
                                 uint64_t store_bytes) {
  if (limits.quota_bytes > 0) return static_cast<double>(limits.quota_bytes);
  if (!disk.has_value()) return std::nullopt;
  const uint64_t reserve = std::min(ReserveOf(limits, disk->total_bytes), disk->free_bytes);
  return static_cast<double>(std::max<uint64_t>(1, store_bytes + disk->free_bytes - reserve));
}

int64_t RoomForDeleted(const SpaceLimits& limits, const std::optional<DiskSpace>& disk) {
  constexpr int64_t kReservePart = 8;
  if (!disk.has_value()) return Admission::kNoLimit;
  const uint64_t chosen = ReserveOf(limits, disk->total_bytes);
  const auto reserve = static_cast<int64_t>(
      chosen == 0 ? ReserveOf({}, disk->total_bytes)
                  : std::min<uint64_t>(chosen, SpaceLimits::kDefaultReserveBytes));
  return static_cast<int64_t>(disk->free_bytes) - (reserve - reserve / kReservePart);
}

class SpaceGuard::Impl : public ApplyListener {
 public:
  Impl(const MemberContext& member, std::string data_dir, const SpaceLimits& limits,
       Defragment defragment, const std::atomic<uint64_t>* counted_history)
      : member_(member),
        counted_history_(counted_history),
        data_dir_(std::move(data_dir)),
        limits_(limits),
        defragment_(std::move(defragment)),
        ticker_(member_.runtime, kInterval, [this] { Tick(); }) {
    if (limits_.quota_bytes > 0) member_.machine->AddListener(this);
    member_.admission->OnNoSpace([this] {
      proposal_->due = true;
      Raise();
    });
  }
  ~Impl() override { member_.admission->OnNoSpace(nullptr); }
  Impl(const Impl&) = delete;
  Impl& operator=(const Impl&) = delete;

  void Stop() { ticker_.Stop(); }
  void LookNow() {
    {
      const std::lock_guard lock(looking_);
      defragmenting_ = false;
    }
    Tick();
  }
  bool alarm_is_due() const { return proposal_->due; }

  // Admission charges each request as if it added data. Near the quota, overwrites would use up the
  // room before the next tick, so it is measured again after each batch.
  void OnApplied(const storage::AppliedState& /*state*/, const ApplyEffects& /*effects*/,
                 bool /*events*/) override {
    if (is_near_quota_)
      member_.admission->SetRoom(RoomForRequests(limits_, std::nullopt, CountedBytes()));
  }

 private:
  // Shared with the pipeline's callback, which may come after Stop.
  struct Proposal {
    std::atomic<bool> due = false;  // Something was refused, and the alarm is not in force yet.
    std::atomic<bool> under_way = false;
    std::atomic<bool> compacting = false;
    std::atomic<bool> failed = false;
  };

  void Tick() {
    const std::lock_guard lock(looking_);
    const std::optional<DiskSpace> disk = ReadDiskSpace(data_dir_);
    if (!disk.has_value() && !std::exchange(blind_, true)) {
      LOG_WARN("cannot read the free space of {}: no alarm will be raised if the disk fills up",
               data_dir_);
    }
    const uint64_t store_bytes = CountedBytes();
    SpaceLimits limits = limits_;
    if (IsCatchingUp() || HoldsPastData(disk, store_bytes)) limits.quota_bytes = 0;
    const int64_t room = RoomLeft(limits, disk, store_bytes);
    const std::optional<std::string> shortage = Shortage(limits, disk, store_bytes);
    member_.admission->SetRoom(RoomForRequests(limits, disk, store_bytes));
    // More than is written between two ticks. A disk with less room needs the cautious charge.
    constexpr int64_t kNearBytes = int64_t{64} << 20;
    is_near_quota_ = RoomLeft(limits, std::nullopt, store_bytes) < kNearBytes &&
                     RoomLeft({.reserve_bytes = limits.reserve_bytes}, disk, 0) >
                         Admission::kCopiesStored * kNearBytes;
    member_.admission->SetShortOfSpace(shortage.has_value());
    const bool refused = member_.admission->TakeRefusedForRoom();
    if (shortage.has_value() != short_) {
      short_ = shortage.has_value();
      if (short_) {
        LogShort(*shortage);
      } else {
        LOG_WARN(
            "there is enough space again; the alarm NOSPACE stays until it is cleared "
            "(holdfastctl alarm disarm)");
      }
    } else if (refused && !short_ && !refused_) {
      LogShort(fmt::format(
          "a request did not fit into the {:.1f} MiB that are left (--quota-backend-bytes, "
          "--disk-reserve-bytes)",
          Mib(static_cast<uint64_t>(std::max<int64_t>(room, 0)))));
    }
    refused_ = refused;
    if (short_ || proposal_->due) Raise();
    CompactDropped();
  }

  uint64_t CountedBytes() const {
    const std::shared_ptr<storage::MvccStore> store = member_.machine->store();
    if (counted_history_ == nullptr || limits_.quota_bytes <= 0) return store->current_bytes();
    // In this order, a compaction in between cannot raise the result.
    const uint64_t history = store->history_bytes(store->applied().compact_revision);
    const uint64_t bytes = store->current_bytes();
    return bytes - std::min(bytes, history - std::min<uint64_t>(history, *counted_history_));
  }

  // Admission charges a request for its copies in the history too, which the quota may not count.
  int64_t RoomForRequests(SpaceLimits limits, const std::optional<DiskSpace>& disk,
                          uint64_t store_bytes) const {
    const int64_t of_quota = RoomLeft(limits, std::nullopt, store_bytes);
    if (counted_history_ == nullptr || *counted_history_ == UINT64_MAX || of_quota <= 0 ||
        of_quota > INT64_MAX / Admission::kCopiesStored) {
      return RoomLeft(limits, disk, store_bytes);
    }
    limits.quota_bytes = 0;
    return std::min(of_quota * Admission::kCopiesStored, RoomLeft(limits, disk, store_bytes));
  }

  bool IsCatchingUp() const {
    constexpr absl::Duration kCurrentWithin = absl::Seconds(1);
    const raft::NodeStatus status = member_.node->status();
    const bool has_replayed = has_caught_up_ || status.applied >= status.commit;
    if (status.role == raft::Role::kLeader && has_replayed) return false;
    return member_.admission->Age().value_or(absl::InfiniteDuration()) > kCurrentWithin;
  }

  // A follower that has just caught up still stores what it has replayed and deleted again. That
  // matters if it has replayed more than the room that is left.
  bool HoldsPastData(const std::optional<DiskSpace>& disk, uint64_t store_bytes) {
    const raft::NodeStatus status = member_.node->status();
    if (has_caught_up_ || !status.leader) return defragmenting_;
    const uint64_t replayed = store_bytes - std::min(store_bytes, bytes_at_start_);
    const bool only_quota = Shortage(limits_, std::nullopt, store_bytes + replayed).has_value() &&
                            RoomLeft({.reserve_bytes = limits_.reserve_bytes}, disk, 0) >
                                static_cast<int64_t>(store_bytes);
    const bool wanted = defragment_ != nullptr && only_quota && status.leader != member_.ids.self &&
                        member_.machine->alarms().alarms().empty();
    defragmenting_ = wanted && defragment_();
    has_caught_up_ = !wanted || defragmenting_;
    return wanted;
  }

  void CompactDropped() {
    const std::shared_ptr<storage::MvccStore> store = member_.machine->store();
    const int64_t revision = store->last_dropping_revision();
    if (revision == 0 || revision <= store->applied().compact_revision) return;
    if (!member_.node->status().leader || proposal_->compacting.exchange(true)) return;
    LOG_WARN("not enough space to keep deleted values: compacting the history to revision {}",
             revision);
    command::v1::Command command;
    command.set_by_member(true);
    command.mutable_compaction()->set_revision(revision);
    member_.pipeline->Propose(
        std::move(command),
        [proposal = proposal_](const ApplyResult& /*result*/) { proposal->compacting = false; });
  }

  static void LogShort(const std::string& why) {
    LOG_ERROR(
        "low on space: {}. Writes that add data are rejected (alarm NOSPACE). What to do: free or "
        "add disk space, or delete data with `holdfastctl del`, `compact` and `defrag`; then clear "
        "the alarm (holdfastctl alarm disarm). See docs/run/maintain.md#space",
        why);
  }

  // Any thread.
  void Raise() {
    const std::lock_guard lock(raising_);
    const AlarmSet::Alarm alarm = {member_.ids.self.value, AlarmType::kNoSpace};
    if (member_.machine->alarms().alarms().contains(alarm)) {
      proposal_->due = false;
      return;
    }
    if (proposal_->under_way.load()) return;
    if (proposal_->failed.exchange(false)) retry_at_ = member_.runtime->Now() + kRetry;
    // Without a leader nothing can be raised, and nothing is written either.
    if (member_.runtime->Now() < retry_at_ || !member_.node->status().leader) return;
    command::v1::Command command;
    command.set_by_member(true);
    command.mutable_alarm()->set_action(command::v1::Alarm::ACTIVATE);
    command.mutable_alarm()->set_member_id(alarm.first);
    command.mutable_alarm()->set_type(static_cast<uint32_t>(alarm.second));
    proposal_->under_way.store(true);
    member_.pipeline->Propose(std::move(command), [proposal = proposal_](ApplyResult result) {
      proposal->failed.store(!result.status.ok());
      if (result.status.ok()) proposal->due = false;
      proposal->under_way.store(false);
    });
  }

  const MemberContext member_;
  const std::atomic<uint64_t>* const counted_history_;
  const std::string data_dir_;
  const SpaceLimits limits_;
  const Defragment defragment_;
  const uint64_t bytes_at_start_ = member_.machine->store()->current_bytes();
  const std::shared_ptr<Proposal> proposal_ = std::make_shared<Proposal>();
  std::mutex looking_;          // Guards the next five.
  bool has_caught_up_ = false;  // once, since the start
  bool defragmenting_ = false;
  bool blind_ = false;
  bool short_ = false;
  bool refused_ = false;  // a request did not fit before the last look
  std::atomic<bool> is_near_quota_ = false;
  std::mutex raising_;
  absl::Duration retry_at_ = -absl::InfiniteDuration();  // under raising_
  base::Ticker ticker_;                                  // last: it uses everything above
};

SpaceGuard::SpaceGuard(const MemberContext& member, std::string data_dir, const SpaceLimits& limits,
                       Defragment defragment, const std::atomic<uint64_t>* counted_history)
    : impl_(std::make_unique<Impl>(member, std::move(data_dir), limits, std::move(defragment),
                                   counted_history)) {}
SpaceGuard::~SpaceGuard() = default;
void SpaceGuard::Stop() { impl_->Stop(); }
void SpaceGuard::LookNow() { impl_->LookNow(); }
bool SpaceGuard::alarm_is_due() const { return impl_->alarm_is_due(); }

}  // namespace holdfast::server
