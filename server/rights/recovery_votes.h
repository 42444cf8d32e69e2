// Records and counts the members' votes to reset a lost root password. The reset takes effect once
// a majority of the voting members has voted for the same request (Auth R2, R3). In both functions,
// `vote` is a change of kind RECOVER_ROOT. It holds the request (the new password's hash, and the
// auth revision at which it was made), the member that votes, and the list of current voters.
#pragma once

#include <cstdint>

#include "absl/status/status.h"
#include "server/rights/auth_tables.h"

namespace holdfast::server {

// How long a vote lasts. It is measured, like `now_ms` below, by the time in the Raft log, a clock
// that the leader advances.
inline constexpr uint64_t kVoteLifetimeMs = uint64_t{3600} * 1000;

// Records the vote in `tables->state`, in place of that member's earlier one, and drops expired
// votes. Returns FailedPrecondition and changes nothing if the vote is not valid: auth is disabled,
// the request is out of date (as after a change of root's password), or the member is not a voter.
absl::Status RecordVote(const auth::v1::Change& vote, uint64_t now_ms, AuthTables* tables);

// The number of current voters that have voted for one request, and the number that is a majority.
struct RecoveryTally {
  int votes = 0;
  int needed = 0;
};
// Counts the votes in `state` that have the same password hash as `vote`, among the voters that
// `vote` lists. It does not check for expiry, so call RecordVote first.
RecoveryTally CountVotes(const auth::v1::Change& vote, const auth::v1::State& state);

}  // namespace holdfast::server
