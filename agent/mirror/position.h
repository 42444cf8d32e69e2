// Identifies a point in the history of a cluster, so that the agent can tell whether a mirror (its
// local replica of a key prefix) has caught up with the cluster or with another agent process.
#pragma once

#include <cstdint>

#include "protocol/store_id.h"

namespace holdfast::agent {

// Identifies one history of the cluster's data (the store). A restore or a forced recovery starts a
// new one. Revisions are comparable only if they have the same origin (Freshness 7).
struct Origin {
  protocol::StoreId store = {};
  uint64_t forks = 0;  // How many times the mirror has found that the store was rolled back.

  bool operator==(const Origin&) const = default;
};

struct Position {
  Origin origin;
  int64_t revision = 0;
  // The epoch of `revision`, or 0 if unknown. An epoch is an id for the revisions that were written
  // in one Raft term. It tells apart revisions with the same number from before and after a
  // rollback (docs/internals/recovery.md).
  uint64_t epoch = 0;

  // Returns true if this position is at or after `other`, in the same history. It ignores the
  // epochs.
  bool Reaches(const Position& other) const {
    return origin == other.origin && revision >= other.revision;
  }
};

}  // namespace holdfast::agent
