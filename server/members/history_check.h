// Lets two members of one store find out, when they connect, whether they have the same history
// (docs/internals/recovery.md, "A member from a lost history").
//
// Raft assumes that an index and a term identify an entry. That fails once a majority's disks have
// been put back, because those members use the same terms again. So each member names a few places
// of its history in its handshake, and whichever has reached the other's places compares them.
//
// Threads: any. Both functions read a few entries from the disk.
#pragma once

#include <optional>

#include "base/ids.h"
#include "holdfast/raft.pb.h"
#include "server/apply/state_machine.h"
#include "storage/log_store.h"

namespace holdfast::server {

class HistoryCheck {
 public:
  // Both outlive this, and nothing has been appended to `log` since it was opened.
  HistoryCheck(const storage::LogStore* log, const KvStateMachine* machine);

  // `last` is the end of this member's log.
  raft::v1::History Describe(Index last) const;
  // True only with proof. What has been compacted here, or cannot be read, proves nothing.
  bool Contradicts(const raft::v1::History& theirs) const;

 private:
  Index KnownCommitted() const;
  std::optional<raft::v1::History::Entry> EntryAt(Index index) const;

  const storage::LogStore* const log_;
  const KvStateMachine* const machine_;
  const Index committed_at_start_;
};

}  // namespace holdfast::server
