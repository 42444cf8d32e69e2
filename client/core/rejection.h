// Tracks whether a mirror (a client's in-memory copy of a prefix) is rejecting an update and
// serving older data instead. A rejection lasts until the mirror accepts an update, and may cover
// several revisions in a row.
#pragma once

#include <cstdint>

#include "client/core/rejection_cause.h"

namespace holdfast::internal {

class Rejection {
 public:
  bool is_active() const { return revision_ != 0; }
  // These return the newest and the first rejected revision, and the cause for the newest. The
  // revisions are meaningful only while is_active().
  uint64_t revision() const { return revision_; }
  uint64_t first_revision() const { return first_revision_; }
  const RejectionCause& cause() const { return cause_; }
  // Returns a counter of the rejected revisions and the ends of rejections, which are to be
  // reported to the cluster.
  uint64_t change_count() const { return change_count_; }
  // Returns true if no rejection is active, and no revision after this one has been rejected.
  bool IsOverAt(uint64_t revision) const { return !is_active() && revision >= newest_ever_; }

  // Starts or extends the rejection. Returns false if this revision was already the rejected one.
  // `revision` must not be 0.
  bool Reject(uint64_t revision, const RejectionCause& cause) {
    const bool is_new = revision_ != revision;
    if (!is_active()) first_revision_ = revision;
    revision_ = newest_ever_ = revision;
    cause_ = cause;
    if (is_new) ++change_count_;
    return is_new;
  }
  // Ends the rejection. Returns false if there was none.
  bool End() {
    cause_ = {};
    if (!is_active()) return false;
    revision_ = 0;
    ++change_count_;
    return true;
  }
  // Call this when the store was replaced or rolled back. IsOverAt then ignores earlier rejections,
  // whose revisions cannot be compared with the new ones.
  void ForgetHistory() { newest_ever_ = 0; }

 private:
  uint64_t revision_ = 0;
  uint64_t first_revision_ = 0;
  uint64_t newest_ever_ = 0;
  RejectionCause cause_;
  uint64_t change_count_ = 0;
};

}  // namespace holdfast::internal
