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
#include "server/config/compaction_policy.h"
#include "server/config/data_dir.h"
#include "server/maintenance/space_alarm.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

// The part of the reserve that the log, the history and flushes may need.
constexpr uint64_t kReserveForWritesMax = uint64_t{128} << 20;

int64_t MarginOf(const DiskSpace& disk) {
  constexpr uint64_t kMarginMax = uint64_t{512} << 20;
  return static_cast<int64_t>(std::min(disk.total_bytes / 8, kMarginMax));
}

raft::Room RoomOf(const SpaceUse& use) {
  // Equal disks must all have little room before the first of them has to give up history.
  if (use.room >= use.margin * 3 / 2) return raft::Room::kAmple;
  return use.room >= use.margin / 2 ? raft::Room::kLittle : raft::Room::kNearlyNone;
}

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
        "(--disk-reserve-bytes, or more for a compaction)",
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
  const auto free_bytes = static_cast<int64_t>(disk->free_bytes);
  // A small deletion is not worth the whole history.
  constexpr int64_t kSmallBytes = int64_t{2} << 20;
  const int64_t kept = std::min<int64_t>(reserve, kReserveForWritesMax) / 2;
  return std::max(free_bytes - (reserve - reserve / kReservePart),
                  std::min(kSmallBytes, (free_bytes - kept) / 4));
}

class SpaceGuard::Impl : public ApplyListener {
 public:
  Impl(const MemberContext& member, std::string data_dir, const SpaceLimits& limits,
       const std::atomic<uint64_t>* counted_history)
      : member_(member),
        counted_history_(counted_history),
        data_dir_(std::move(data_dir)),
        limits_(limits),
        ticker_(member_.runtime, kInterval, [this] { Tick(); }) {
    if (limits_.quota_bytes > 0) member_.machine->AddListener(this);
    member_.admission->OnNoSpace([this] { return OnRejection(); });
  }
  ~Impl() override { member_.admission->OnNoSpace(nullptr); }
  Impl(const Impl&) = delete;
  Impl& operator=(const Impl&) = delete;

  void Stop() { ticker_.Stop(); }
  bool alarm_is_due() const { return alarm_.is_due(); }

  // Admission charges each request as if it added data. Near the quota, overwrites would use up the
  // room before the next tick, so it is measured again after each batch.
  void OnApplied(const storage::AppliedState& /*state*/, const ApplyEffects& /*effects*/,
                 bool /*events*/) override {
    if (is_near_quota_)
      member_.admission->SetRoom(RoomForRequests(limits_, std::nullopt, CountedBytes()));
  }

  void Tick() {
    const std::lock_guard lock(looking_);
    // Writes to deleted files succeed, so the member would go on acknowledging them.
    if (const absl::Status present = CheckDataDirIsPresent(data_dir_); !present.ok())
      member_.on_fatal(present);
    compaction_bytes_ = member_.machine->store()->FitCompactions();
    const std::optional<DiskSpace> disk = ReadDiskSpace(data_dir_);
    if (!disk.has_value() && !std::exchange(blind_, true)) {
      LOG_WARN("cannot read the free space of {}: no alarm will be raised if the disk fills up",
               data_dir_);
    }
    const uint64_t store_bytes = limits_.quota_bytes > 0 ? CountedBytes() : 0;
    const SpaceLimits limits = {.quota_bytes = IsCatchingUp() ? 0 : limits_.quota_bytes,
                                .reserve_bytes = NeededReserve(disk.value_or(DiskSpace()))};
    const int64_t quota_room = RoomLeft(limits, std::nullopt, store_bytes);
    const int64_t disk_room = RoomLeft({.reserve_bytes = limits.reserve_bytes}, disk, 0);
    const int64_t request_room = RoomForRequests(limits, disk, store_bytes);
    const bool refused = member_.admission->TakeRefusedForRoom();
    const int64_t enough = disk_is_short_ ? MarginOf(disk.value_or(DiskSpace())) / 8 : 0;
    disk_is_short_ = disk_room < enough || (refused && nearer_limit_ == Cause::kDisk);
    nearer_limit_ = quota_room > 0 && (disk_is_short_ || request_room == disk_room) ? Cause::kDisk
                                                                                    : Cause::kQuota;
    // More than is written between two ticks. A disk with less room needs the cautious charge.
    constexpr int64_t kNearBytes = int64_t{64} << 20;
    is_near_quota_ = quota_room < kNearBytes && disk_room > Admission::kCopiesStored * kNearBytes;
    const bool is_short = disk_is_short_ || quota_room <= 0;
    member_.admission->SetRoom(request_room);
    member_.admission->SetShortOfSpace(is_short);
    const double write_rate =
        WriteRateFor({.room = disk_room, .margin = MarginOf(disk.value_or(DiskSpace()))});
    member_.admission->SetWriteRate(write_rate);

    const raft::Room room =
        disk_is_short_
            ? raft::Room::kNearlyNone
            : RoomOf({.room = disk_room, .margin = MarginOf(disk.value_or(DiskSpace()))});
    const bool is_dispensable = IsDispensableWith(room);
    UpdateAlarm(quota_room <= 0, disk_is_short_ && !is_dispensable);
    if (disk_room != Admission::kNoLimit) TellNode(*disk, room, write_rate);
    alarm_.ClearAbandoned();
    const State state = !is_short && !refused            ? State::kEnough
                        : nearer_limit_ == Cause::kQuota ? State::kQuotaFull
                        : is_dispensable                 ? State::kPaused
                                                         : State::kDiskFull;
    if (std::exchange(logged_, state) != state)
      LogState(Shortage(limits, disk, store_bytes), std::min(quota_room, disk_room));
    CompactDropped(is_dispensable);
  }

  SpaceUse MeasureRoom() const {
    const std::optional<DiskSpace> disk = ReadDiskSpace(data_dir_);
    if (!disk.has_value()) return {};
    SpaceUse use = {.room = static_cast<int64_t>(disk->free_bytes) - NeededReserve(*disk),
                    .margin = MarginOf(*disk)};
    // Without a reserve, a member cannot pause.
    use.is_dispensable = NeededReserve(*disk) > 0 && IsDispensableWith(RoomOf(use));
    return use;
  }

  uint64_t CountedBytes() const {
    const std::shared_ptr<storage::MvccStore> store = member_.machine->store();
    if (counted_history_ == nullptr) return store->current_bytes();
    // In this order, a compaction in between cannot raise the result.
    const uint64_t history = store->history_bytes(store->applied().compact_revision);
    const uint64_t bytes = store->current_bytes();
    return bytes - std::min(bytes, history - std::min<uint64_t>(history, *counted_history_));
  }

 private:
  using Cause = SpaceAlarm::Cause;
  enum class State : uint8_t { kEnough, kQuotaFull, kDiskFull, kPaused };

  // The configured reserve, or more if the next compaction of files would not fit into that.
  int64_t NeededReserve(const DiskSpace& disk) const {
    const uint64_t reserve = ReserveOf(limits_, disk.total_bytes);
    if (reserve == 0) return 0;
    return static_cast<int64_t>(
        std::max(reserve, std::min(reserve, kReserveForWritesMax) + compaction_bytes_));
  }

  bool IsDispensableWith(raft::Room own) const {
    return raft::IsDispensable(own, member_.node->status().room_of_others);
  }

  // Any thread. A member that is about to pause sends the client to another one.
  absl::Status OnRejection() {
    const Cause cause = nearer_limit_;
    if (cause == Cause::kDisk && IsDispensableWith(raft::Room::kNearlyNone)) return ErrNoLeader();
    alarm_.Raise(cause);
    return ErrNoSpace();
  }

  void UpdateAlarm(bool for_quota, bool for_disk) {
    if (for_disk) withdraw_at_ = member_.runtime->Now() + kAlarmHold;
    if (for_quota || (alarm_.is_due() && !alarm_.is_for_disk())) return alarm_.Raise(Cause::kQuota);
    if (for_disk) return alarm_.Raise(Cause::kDisk);
    if (member_.runtime->Now() >= withdraw_at_) alarm_.WithdrawIfForDisk();
  }

  void TellNode(const DiskSpace& disk, raft::Room room, double write_rate) {
    raft::DiskState state = {
        .room = room, .wants_pause = disk_is_short_, .has_alarm = alarm_.is_for_disk()};
    if (disk.free_bytes < SpaceLimits::kAmpleFreeBytes) {
      const uint64_t kept =
          std::min(disk.free_bytes,
                   std::min(ReserveOf(limits_, disk.total_bytes), kReserveForWritesMax) / 2);
      state.entry_bytes = (disk.free_bytes - kept) / Admission::kCopiesStored;
      // Writes that come through a member with a larger disk are slowed only here. With equal
      // disks, they have been slowed to half of this.
      if (!IsDispensableWith(room))
        state.paced_bytes =
            static_cast<uint64_t>(2 * write_rate * absl::ToDoubleSeconds(kInterval));
    }
    if (std::exchange(told_, state) != raft::DiskState() || state != raft::DiskState())
      member_.node->SetDiskState(state);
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

  bool IsCatchingUp() {
    constexpr absl::Duration kCurrentWithin = absl::Seconds(1);
    const raft::NodeStatus status = member_.node->status();
    has_replayed_ |= status.leader && status.applied >= status.commit;
    if (status.role == raft::Role::kLeader && has_replayed_) return false;
    return member_.admission->Age().value_or(absl::InfiniteDuration()) > kCurrentWithin;
  }

  // The other members of a quorum with space still have the values, and keep them while they are
  // recent.
  void CompactDropped(bool is_dispensable) {
    const std::shared_ptr<storage::MvccStore> store = member_.machine->store();
    const int64_t revision = store->last_dropping_revision();
    if (revision == 0 || revision <= store->applied().compact_revision) return;
    if (std::exchange(dropped_revision_, revision) != revision)
      dropped_at_ = member_.runtime->Now();
    if (is_dispensable && member_.runtime->Now() < dropped_at_ + CompactionPolicy().period) return;
    if (!member_.node->status().leader || compacting_->exchange(true)) return;
    LOG_WARN("not enough space to keep deleted values: compacting the history to revision {}",
             revision);
    command::v1::Command command;
    command.set_by_member(true);
    command.mutable_compaction()->set_revision(revision);
    member_.pipeline->Propose(
        std::move(command),
        [compacting = compacting_](const ApplyResult& /*result*/) { *compacting = false; });
  }

  void LogState(const std::optional<std::string>& shortage, int64_t room) {
    const std::string why = shortage.value_or(fmt::format(
        "a request did not fit into the {:.1f} MiB that are left (--quota-backend-bytes, "
        "--disk-reserve-bytes)",
        Mib(static_cast<uint64_t>(std::max<int64_t>(room, 0)))));
    if (logged_ == State::kEnough) {
      const bool needs_disarm = std::exchange(quota_was_full_, false);
      if (std::exchange(had_crossed_limit_, false))
        LOG_WARN("there is enough space again{}",
                 needs_disarm ? "; an alarm NOSPACE for the quota stays until it is cleared "
                                "(holdfastctl alarm disarm)"
                              : "");
      return;
    }
    quota_was_full_ |= logged_ == State::kQuotaFull;
    had_crossed_limit_ = shortage.has_value() || disk_is_short_;
    if (logged_ == State::kPaused) {
      LOG_ERROR(
          "low on space: {}. This member pauses until it has space again. The cluster "
          "continues without it. What to do: free or add disk space. See "
          "docs/run/maintain.md#space",
          why);
      return;
    }
    LOG_ERROR(
        "low on space: {}. Writes that add data are rejected (alarm NOSPACE). What to do: free or "
        "add disk space, or delete keys (`holdfastctl doctor` names the largest prefixes); then "
        "{}. "
        "See docs/run/maintain.md#space",
        why,
        logged_ == State::kQuotaFull ? "clear the alarm (holdfastctl alarm disarm)"
                                     : "the alarm clears itself, without holdfastctl alarm disarm");
  }

  const MemberContext member_;
  const std::atomic<uint64_t>* const counted_history_;
  const std::string data_dir_;
  const SpaceLimits limits_;
  SpaceAlarm alarm_{member_, data_dir_};
  // Shared with the pipeline's callback, which may come after Stop.
  const std::shared_ptr<std::atomic<bool>> compacting_ = std::make_shared<std::atomic<bool>>();
  std::atomic<uint64_t> compaction_bytes_ = 0;
  std::atomic<Cause> nearer_limit_ = Cause::kQuota;
  std::atomic<bool> is_near_quota_ = false;
  std::mutex looking_;  // Guards the fields below.
  bool has_replayed_ = false;
  bool blind_ = false;
  bool disk_is_short_ = false;
  bool had_crossed_limit_ = false;
  bool quota_was_full_ = false;
  State logged_ = State::kEnough;
  raft::DiskState told_;
  absl::Duration withdraw_at_ = member_.runtime->Now() + kAlarmHold;
  int64_t dropped_revision_ = 0;
  absl::Duration dropped_at_;
  base::Ticker ticker_;  // last: it uses everything above
};

SpaceGuard::SpaceGuard(const MemberContext& member, std::string data_dir, const SpaceLimits& limits,
                       const std::atomic<uint64_t>* counted_history)
    : impl_(std::make_unique<Impl>(member, std::move(data_dir), limits, counted_history)) {}
SpaceGuard::~SpaceGuard() = default;
void SpaceGuard::Stop() { impl_->Stop(); }
void SpaceGuard::LookNow() { impl_->Tick(); }
uint64_t SpaceGuard::CountedBytes() const { return impl_->CountedBytes(); }
SpaceUse SpaceGuard::MeasureRoom() const { return impl_->MeasureRoom(); }
bool SpaceGuard::alarm_is_due() const { return impl_->alarm_is_due(); }

}  // namespace holdfast::server
