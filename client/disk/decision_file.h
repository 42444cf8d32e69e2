// Stores the newest decision that any process of a disk cache directory has begun to serve, until
// that decision has passed its probation. A decision is a write that deliberately corrects the
// data: a push, the revert of a rollout, a rollback or an undo (docs/internals/mirror.md,
// "Decisions"). Data passes its probation once a process has served it for a while without
// crashing.
//
// Only one thread at a time may use a DecisionFile.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "absl/status/status.h"

namespace holdfast::internal {

struct Decision {
  uint64_t incarnation = 0;
  uint64_t revision = 0;  // Zero if there is none.
  friend bool operator==(const Decision&, const Decision&) = default;
};

class DecisionFile {
 public:
  DecisionFile(const std::string& dir, std::string_view stem);

  Decision Read() const;
  // Does not sync the file, just as probation records are not synced.
  absl::Status Write(const Decision& decision) const;
  void Remove() const;

 private:
  const std::string path_;
};

}  // namespace holdfast::internal
