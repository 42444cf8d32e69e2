// Epochs tell apart two histories that use the same revisions, as a store has after its disks were
// put back to an earlier state (docs/internals/recovery.md).
//
// An epoch is the run of revisions that were written in one Raft term. Its id is a hash of the
// command that wrote the first of them, and that command holds a number that each process draws at
// its start. Every member therefore computes the same id, and a term that is used a second time
// gets another one. The id is stored in the note of each revision, which earlier releases ignore.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "base/ids.h"
#include "holdfast/command.pb.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// 0: unknown, because the revision is compacted, in the future, or was applied by an earlier
// release. Errors: the store's.
absl::StatusOr<uint64_t> EpochAt(const storage::MvccStore::View& view, int64_t revision);

// The epoch of the newest revision. Threads: the apply thread.
class NewestEpoch {
 public:
  static absl::StatusOr<NewestEpoch> Of(const storage::MvccStore::View& view);

  // Called when the entry at (`index`, `term`) has written the revisions from `first_revision` on.
  // Returns the encoded Note fields that name their epoch; they are valid until the next call.
  std::string_view Extend(const command::v1::Command& command, Index index, Term term,
                          int64_t first_revision);

  uint64_t id() const { return id_; }
  // The revisions from this one on are known to belong to the epoch.
  int64_t since() const { return since_; }

 private:
  void Begin(uint64_t id, Term term, int64_t since);

  uint64_t id_ = 0;
  Term term_;
  int64_t since_ = 0;
  std::string note_;
};

}  // namespace holdfast::server
