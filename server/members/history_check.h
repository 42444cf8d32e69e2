// Lets two members of one cluster find out, when they connect, whether they have the same history,
// that is, the same sequence of Raft entries and revisions (docs/internals/recovery.md, "A member
// from a lost history").
//
// Raft assumes that an index and a term identify an entry. That no longer holds once a majority's
// disks have been restored to an earlier state, because those members use the same terms again. So
// each member describes a few points of its history in its handshake, and a member that has reached
// the other's points compares them with its own.
//
// Thread-safe. Describe and Contradicts each read a few entries from the disk.
#pragma once

#include <optional>

#include "base/ids.h"
#include "holdfast/raft.pb.h"
#include "server/apply/state_machine.h"
#include "storage/log_store.h"

namespace holdfast::server {

class HistoryCheck {
 public:
  // Both arguments must outlive this object. Nothing may have been appended to `log` since it was
  // opened.
  HistoryCheck(const storage::LogStore* log, const KvStateMachine* machine);

  // Returns the points of this member's history for its handshake: digests of up to three log
  // entries, and its current revision. `last` is the last index of its log.
  raft::v1::History Describe(Index last) const;
  // Returns true only if the histories provably differ. `theirs` is what Describe returned on the
  // other member. Entries that are compacted here or cannot be read prove nothing.
  bool Contradicts(const raft::v1::History& theirs) const;

 private:
  Index KnownCommitted() const;
  std::optional<raft::v1::History::Entry> EntryAt(Index index) const;

  const storage::LogStore* const log_;
  const KvStateMachine* const machine_;
  const Index committed_at_start_;
};

}  // namespace holdfast::server
