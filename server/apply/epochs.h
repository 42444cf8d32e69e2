// Epochs distinguish two histories (sequences of writes) that use the same revision numbers, which
// happens after a cluster's disks are restored to an earlier state (docs/internals/recovery.md).
//
// An epoch is the run of revisions that were written in one Raft term. Its id is a hash of the
// command that wrote the first of them, and that command contains a random number that each process
// picks at startup. Every member therefore computes the same id, and a term that is used a second
// time gets a different one. The id is stored in each revision's metadata, where earlier releases
// ignore it.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "base/ids.h"
#include "holdfast/command.pb.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// Returns the id of the epoch that `revision` belongs to. Returns 0 if it is unknown, because the
// revision is compacted, is in the future, or was applied by an earlier release. Errors come from
// the store.
absl::StatusOr<uint64_t> EpochAt(const storage::MvccStore::View& view, int64_t revision);

// Tracks the epoch of the newest revision. Only the apply thread may use it.
class NewestEpoch {
 public:
  // Reads the epoch of the view's newest revision. Errors come from the store.
  static absl::StatusOr<NewestEpoch> Of(const storage::MvccStore::View& view);

  // Call this when the log entry at (`index`, `term`) has written the revisions from
  // `first_revision` on. Returns the encoded fields of the revision metadata (a Note) that name
  // their epoch. The result is empty while the epoch is unknown, and is valid until the next call.
  std::string_view Extend(const command::v1::Command& command, Index index, Term term,
                          int64_t first_revision);

  // Returns 0 if the epoch is unknown. It then stays unknown until a later term writes a revision.
  uint64_t id() const { return id_; }
  // The revisions from this one on are known to belong to the epoch.
  int64_t since() const { return since_; }

 private:
  void Begin(uint64_t id, Term term, int64_t since);

  uint64_t id_ = 0;
  Term term_;
  int64_t since_ = 0;
  std::string metadata_;
};

}  // namespace holdfast::server
