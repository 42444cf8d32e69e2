// The newest decision (docs/internals/mirror.md, "Decisions") that any process of a cache directory
// has begun to serve, until it has passed its probation. Threads: one at a time.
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
  // Like a probation record, it is not synced.
  absl::Status Write(const Decision& decision) const;
  void Remove() const;

 private:
  const std::string path_;
};

}  // namespace holdfast::internal
