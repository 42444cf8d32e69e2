// Reads who has made a revision, when and why (Changes H1). Threads: any.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "holdfast/command.pb.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// nullopt: it has none. Errors: the disk's.
absl::StatusOr<std::optional<command::v1::Note>> NoteAt(const storage::MvccStore::View& view,
                                                        int64_t revision);

// Whether the change is a *decision*: a push, a revert, a rollback or an undo. Mirrors do not go
// back past one.
bool IsDecision(const command::v1::Note& note);

// Tells the decisions among the revisions of a history, with one lookup for each revision.
class DecisionReader {
 public:
  explicit DecisionReader(const storage::MvccStore::View* view) : view_(view) {}

  bool IsAt(int64_t revision);
  // The first error of the disk.
  const absl::Status& status() const { return status_; }

 private:
  const storage::MvccStore::View* const view_;
  int64_t revision_ = 0;
  bool is_decision_ = false;
  absl::Status status_;
};

// For messages: "at revision 7 by deploy from 10.0.0.5", as far as it is known.
std::string DescribeRevision(const storage::MvccStore::View& view, int64_t revision);

}  // namespace holdfast::server
