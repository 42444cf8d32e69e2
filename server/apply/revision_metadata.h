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

// Returns nullopt if the revision has no metadata, or a disk error.
absl::StatusOr<std::optional<command::v1::Note>> RevisionMetadataAt(
    const storage::MvccStore::View& view, int64_t revision);

// Returns whether the revision is a "decision": a deliberate correction by a push (an emergency
// write), a revert, a rollback or an undo. A mirror never falls back to data from before a
// decision.
bool IsDecision(const command::v1::Note& note);

// Finds out which revisions of a history are decisions, with one lookup for each revision.
class DecisionReader {
 public:
  explicit DecisionReader(const storage::MvccStore::View* view) : view_(view) {}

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
