// Stores the newest decision that any process of a disk cache directory has begun to serve, until
// that decision has passed its probation. A decision is a write that deliberately corrects the
// data: a push (an emergency write that bypasses a staged rollout), the revert of a rollout, a
// rollback or an undo (docs/internals/mirror.md, "Decisions"). Data passes its probation once a
// process has served it for a while without crashing.
//
// A disk cache holds the copy of a prefix from which a client can start during an outage. A process
// that starts from it reads this file, so that the first crash during the probation is not blamed
// on the decision. Only one thread at a time may use a DecisionFile, and its methods block on the
// disk.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "absl/status/status.h"

namespace holdfast::internal {

struct Decision {
  // Identifies the cluster's sequence of revisions. A restore or a forced recovery starts a new
  // one.
  uint64_t incarnation = 0;
  uint64_t revision = 0;  // Zero if there is none.
  friend bool operator==(const Decision&, const Decision&) = default;
};

class DecisionFile {
 public:
  // Uses the file `<dir>/<stem>.decision`, but does not open it yet. `stem` is the common beginning
  // of the names of one prefix's files, as CacheStem (cache_directory.h) returns it.
  DecisionFile(const std::string& dir, std::string_view stem);

  // Returns the last decision that was written completely. Its revision is 0 if the file is missing
  // or unreadable, or has no intact record.
  Decision Read() const;
  // Replaces the stored decision, even a newer one, and creates the file if necessary. `dir` must
  // exist. The file is not synced, so the write survives a process crash, but maybe not a power
  // failure. Returns ResourceExhausted if the disk is full, and another error for other failures.
  absl::Status Write(const Decision& decision) const;
  // Removes the file, and ignores any error.
  void Remove() const;

 private:
  const std::string path_;
};

}  // namespace holdfast::internal
