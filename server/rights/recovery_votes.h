// Auth R2, R3: the votes of members for a new password of root. `vote` is a change RECOVER_ROOT.
#pragma once

#include <cstdint>

#include "absl/status/status.h"
#include "server/rights/auth_tables.h"

namespace holdfast::server {

inline constexpr uint64_t kVoteLifeMs = uint64_t{3600} * 1000;  // of logged time

// Puts it in the place of that member's earlier vote, and forgets those that are too old.
// FailedPrecondition, and nothing has changed: it cannot count.
absl::Status RecordVote(const auth::v1::Change& vote, uint64_t now_ms, AuthTables* tables);

// For the same request, by those who are voters now.
struct Tally {
  int votes = 0;
  int needed = 0;
};
Tally CountVotes(const auth::v1::Change& vote, const auth::v1::State& state);

}  // namespace holdfast::server
