// Stops a member from filling its disk: before the last of it is gone, the alarm NOSPACE is raised,
// and the cluster takes nothing more that makes the data larger.
//
// Two limits, each for itself:
//   disk reserve  what must stay free on the file system of the data directory. Holdfast is a disk
//                 store; a disk that runs full stops the member (docs/internals/recovery.md), and
//                 this comes before. On by default.
//   quota         etcd's: what the store's files may take. etcd needs one for its memory-mapped
//                 file; here there is none unless it is asked for. Files that only a reader or a
//                 copy still holds do not count: they are as good as gone. Neither does history
//                 above `counted_history`.
// While a limit is passed, or once a request came that would have passed it (what is left is shared
// out by Admission::CheckSpace between two looks), Admission refuses at once, and the alarm is
// raised through the log, so that every member refuses. The alarm is proposed before the first
// refusal is answered (space_alarm.h). A member whose disk is short pauses instead, if the quorum
// can do without it (replication/disk_pressure.h). When the store had to drop deleted values (Store
// S8), the guard compacts the history up to there. The quota does not apply while the member
// catches up, because its store then passes through sizes of the past.
//
// As the disk's room shrinks, the guard slows writes down (WriteRateFor), so that overwrites cannot
// outrun the freeing of space.
//
// Threads: a timer, until Stop.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "absl/time/time.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/maintenance/space_plan.h"
#include "server/request/admission.h"
#include "server/request/request_pipeline.h"
#include "server/request/response_helpers.h"

namespace holdfast::server {

struct SpaceLimits {
  static constexpr int64_t kDefaultReserveBytes = int64_t{512} << 20;
  // Of a small file system the default takes no more than this part (one in so many).
  static constexpr int64_t kDefaultReservePart = 20;
  // The default of a member that has this much free space when it starts, and no quota.
  static constexpr uint64_t kAmpleFreeBytes = uint64_t{16} << 30;
  static constexpr int64_t kAmpleReserveBytes = int64_t{2} << 30;

  int64_t quota_bytes = 0;                 // <= 0: none
  std::optional<int64_t> reserve_bytes{};  // nullopt: the default; <= 0: none
};

struct DiskSpace {
  uint64_t free_bytes = 0;  // for us; what is kept for root does not count
  uint64_t total_bytes = 0;
};

// Of the file system that holds `dir`. nullopt: it does not tell.
std::optional<DiskSpace> ReadDiskSpace(const std::string& dir);

// The limits for one run of a member, with the larger default reserve if its disk has ample room.
SpaceLimits LimitsAtStart(SpaceLimits configured, const std::optional<DiskSpace>& disk);

// For MvccStore::Options::large_compactions. Such a compaction has to fit into the reserve, and the
// overwritten records that wait for it would count toward a quota.
bool AllowsLargeCompactions(const SpaceLimits& limits);

// What must stay free.
uint64_t ReserveOf(const SpaceLimits& limits, uint64_t total_bytes);

// What is short, for people; nullopt: nothing. `store_bytes`: MvccStore::current_bytes. Pure.
std::optional<std::string> Shortage(const SpaceLimits& limits, const std::optional<DiskSpace>& disk,
                                    uint64_t store_bytes);

// How much more may be written until one of the limits is passed; Admission::kNoLimit: there is
// none. Pure.
int64_t RoomLeft(const SpaceLimits& limits, const std::optional<DiskSpace>& disk,
                 uint64_t store_bytes);

// The quota, or else the size that the store would have when only the reserve is free. etcd's
// alerts divide by it, so it is never 0. nullopt: there is no quota, and the disk does not tell.
// Pure.
std::optional<double> CapacityOf(const SpaceLimits& limits, const std::optional<DiskSpace>& disk,
                                 uint64_t store_bytes);

// For MvccStore::Options::room_for_deleted: deleted values may use an eighth of the reserve, for
// the rest must hold the log and RocksDB's flushes. Pure.
int64_t RoomForDeleted(const SpaceLimits& limits, const std::optional<DiskSpace>& disk);

class SpaceGuard {
 public:
  // How often is looked. Within it the reserve must hold whatever is written.
  static constexpr absl::Duration kInterval = absl::Milliseconds(250);
  // An alarm for the disk is withdrawn once its cause has been gone for this long.
  static constexpr absl::Duration kAlarmHold = absl::Seconds(2);

  SpaceGuard(const MemberContext& member, std::string data_dir, const SpaceLimits& limits,
             const std::atomic<uint64_t>* counted_history = nullptr);
  ~SpaceGuard();
  void Stop();
  // After space was freed, so that the next write is not judged by an older figure. Any thread.
  void LookNow();
  // True from the first refusal on until the alarm is in force. Any thread.
  bool alarm_is_due() const;
  // The size that the quota counts. Any thread.
  uint64_t CountedBytes() const;
  // Measures the disk's room and margin. Any thread.
  SpaceUse MeasureRoom() const;

 private:
  class Impl;
  const std::unique_ptr<Impl> impl_;
};

}  // namespace holdfast::server
