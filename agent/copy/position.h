// A place in a store's history.
#pragma once

#include <cstdint>

#include "protocol/store_id.h"

namespace holdfast::agent {

// Revisions can be compared only within one (Freshness 7).
struct Origin {
  protocol::StoreId store = {};
  uint64_t forks = 0;  // How often the copy had found the store rolled back.

  bool operator==(const Origin&) const = default;
};

struct Position {
  Origin origin;
  int64_t revision = 0;
  uint64_t epoch = 0;  // Of `revision` (docs/internals/recovery.md); 0: unknown.

  bool Reaches(const Position& other) const {
    return origin == other.origin && revision >= other.revision;
  }
};

}  // namespace holdfast::agent
