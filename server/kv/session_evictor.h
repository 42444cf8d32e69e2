// Makes room in a full table of write sessions (docs/internals/write-sessions.md#a-full-table).
//
// The member whose Open was refused proposes an ordinary SessionClose for each of the longest idle
// sessions. Every release applies that in the same way, so it needs no cluster version.
// Thread-safe.
#pragma once

#include <cstddef>
#include <mutex>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "server/request/background_task.h"
#include "server/request/scan_pool.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class SessionEvictor {
 public:
  // One round reads the whole table and drops this many sessions, so that thousands of opens share
  // the cost of the read. It is also the most calls that may wait for the next round.
  static constexpr size_t kSessionsPerRound = 4096;

  explicit SessionEvictor(const MemberContext& member) : member_(member) {}
  ~SessionEvictor() { Stop(); }
  SessionEvictor(const SessionEvictor&) = delete;
  SessionEvictor& operator=(const SessionEvictor&) = delete;

  // Never blocks, and calls `done` once. OK means that the table has had room since this call. The
  // opens of other members may have taken it again.
  using Done = absl::AnyInvocable<void(absl::Status) &&>;
  void MakeRoom(Done done);

  // Returns after every `done` has been called. Idempotent.
  void Stop();

 private:
  void RunRound();
  absl::Status DropIdleSessions(size_t room_needed);

  const MemberContext member_;
  std::mutex mutex_;
  std::vector<Done> waiting_;  // The calls that wait for the next round.
  BackgroundTask waits_;
  ScanPool rounds_{member_.runtime, /*threads=*/1, /*max_waiting=*/1};  // Its jobs use all above.
};

}  // namespace holdfast::server
