// Reads the metadata of a revision: who made it, when and why (Changes H1). The API calls this
// metadata a Note. The free functions are thread-safe.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "holdfast/command.pb.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// Returns the revision's metadata, nullopt if it has none or it cannot be parsed, or a disk error.
absl::StatusOr<std::optional<command::v1::Note>> RevisionMetadataAt(
    const storage::MvccStore::View& view, int64_t revision);

// Returns whether the revision is a "decision": a deliberate correction by a push (an emergency
// write), a revert, a rollback or an undo. A mirror of release 1.0.0 never falls back to data from
// before a decision. Later ones do not use the mark.
bool IsDecision(const command::v1::Note& note);

// Finds out which revisions are decisions during a scan of events. It caches the last result, so
// consecutive events of one revision need one lookup. The view must outlive it. Not thread-safe.
class DecisionReader {
 public:
  explicit DecisionReader(const storage::MvccStore::View* view) : view_(view) {}

  // Returns false after a failed read, so check status() when the scan ends.
  bool IsDecisionAt(int64_t revision);
  // Returns the first disk error, or OK.
  const absl::Status& status() const { return status_; }

 private:
  const storage::MvccStore::View* const view_;
  int64_t revision_ = 0;
  bool is_decision_ = false;
  absl::Status status_;
};

// Returns a text for messages, such as "at revision 7 by deploy from 10.0.0.5". Unknown parts are
// left out.
std::string DescribeRevision(const storage::MvccStore::View& view, int64_t revision);

}  // namespace holdfast::server
