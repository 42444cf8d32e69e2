#include "server/rights/recovery_votes.h"

#include <algorithm>

namespace holdfast::server {
namespace {

bool IsVoter(uint64_t member, const auth::v1::Recovery& recovery) {
  return std::ranges::count(recovery.voters(), member) > 0;
}

}  // namespace

absl::Status RecordVote(const auth::v1::Change& vote, uint64_t now_ms, AuthTables* tables) {
  const auth::v1::Recovery& recovery = vote.recovery();
  if (!tables->enabled()) {
    return absl::FailedPreconditionError(
        "auth is off: `holdfastctl user passwd root` needs no login");
  }
  if (recovery.auth_revision() < tables->FindUser(kRoot)->password_id() ||
      recovery.auth_revision() > tables->state.revision()) {
    return absl::FailedPreconditionError(
        "the request is out of date, as after each change of root's password: make a new one");
  }
  if (!IsVoter(recovery.member(), recovery)) {
    return absl::FailedPreconditionError("this member has no vote: take one that is no learner");
  }
  auto& votes = *tables->state.mutable_recovery_votes();
  const auto is_void = [&](const auth::v1::State::Vote& earlier) {
    return earlier.member() == recovery.member() || earlier.cast_ms() + kVoteLifetimeMs < now_ms;
  };
  votes.erase(std::remove_if(votes.begin(), votes.end(), is_void), votes.end());
  auth::v1::State::Vote& cast = *votes.Add();
  cast.set_member(recovery.member());
  cast.set_password_hash(vote.password_hash());
  cast.set_cast_ms(now_ms);
  return absl::OkStatus();
}

RecoveryTally CountVotes(const auth::v1::Change& vote, const auth::v1::State& state) {
  RecoveryTally tally = {.needed = vote.recovery().voters_size() / 2 + 1};
  for (const auth::v1::State::Vote& cast : state.recovery_votes()) {
    if (cast.password_hash() == vote.password_hash() && IsVoter(cast.member(), vote.recovery())) {
      ++tally.votes;
    }
  }
  return tally;
}

}  // namespace holdfast::server
