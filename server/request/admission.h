// What every call of a client passes before anything else: the one place that may refuse it for who
// asks, or for the state that this member is in.
//
// Today: `hasleader: true` without a leader; a fence: a member whose data differs from the others'
// answers nothing but its own status; the alarm CORRUPT, of this member or of all; and a disk that
// is short of space. Who may do what (authentication, roles) belongs here too; every RPC already
// names the kind of call that it is.
// Threads: all methods from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <string>

#include "absl/status/status.h"
#include "replication/raft_node.h"
#include "server/request/alarm_watch.h"
#include "wire/grpc/call_context.h"

namespace holdfast::server {

class Admission {
 public:
  enum class Call {
    kLocal,  // what this member says of itself: served in any state
    kRead,   // of keys, leases, events
    kWrite,
    kAdmin,  // members, alarms, compaction, backup
  };

  // Both must outlive this. `alarms` null (tests): none is ever in force.
  explicit Admission(const raft::RaftNode* node, const AlarmWatch* alarms = nullptr)
      : node_(node), alarms_(alarms) {}

  // Not OK: what the caller is told, and nothing else is done.
  absl::Status Admit(const CallContext& context, Call call) const;
  // `wants_leader`: the caller's `hasleader: true`, however it came.
  absl::Status Admit(bool wants_leader, Call call) const;
  // For what is answered later than it was admitted: whether this member's data may still be shown.
  absl::Status CheckTrust() const;
  // For what makes the data larger (a put, a grant), beside Admit: ErrNoSpace while this member is
  // short of space, or when a request of so many bytes does not fit into what is left
  // (server/maintenance/space_guard.h). The alarm NOSPACE is looked at when applied.
  absl::Status CheckSpace(uint64_t request_bytes = 0) const;

  // For good: until the process ends.
  void Fence() { fenced_.store(true, std::memory_order_release); }
  bool fenced() const { return fenced_.load(std::memory_order_acquire); }
  void SetShortOfSpace(bool is_short) {
    short_of_space_.store(is_short, std::memory_order_release);
  }
  // A value lies in the store as the newest record and twice in the history.
  static constexpr int64_t kCopiesStored = 3;
  static constexpr int64_t kNoLimit = INT64_MAX;
  // How much the store may grow until the next call; requests take from it.
  void SetRoom(int64_t bytes) { room_.store(bytes, std::memory_order_relaxed); }
  // Whether a request did not fit since the last call.
  bool TakeRefusedForRoom() { return refused_for_room_.exchange(false); }

 private:
  const raft::RaftNode* const node_;
  const AlarmWatch* const alarms_;
  std::atomic<bool> fenced_ = false;
  std::atomic<bool> short_of_space_ = false;
  mutable std::atomic<int64_t> room_ = kNoLimit;
  mutable std::atomic<bool> refused_for_room_ = false;
};

}  // namespace holdfast::server
