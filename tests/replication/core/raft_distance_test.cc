// Tests elections and replication between members with long round trips.
#include <gtest/gtest.h>

#include "member.h"

namespace holdfast::raft::test {
namespace {

Member PreCandidateOf(uint64_t id, uint64_t seed = 1, size_t voters = 3) {
  CoreOptions options;  // Uses the default timeouts.
  options.id = NodeId(id);
  Member m(options, Past(MembersOf(voters)), seed);
  m->Campaign();
  m.Run();
  return m;
}

bool GrantsPreVote(Member& m, uint64_t to) {
  const auto replies = OfType(m.Step(VoteFrom(to, 1, 0, 0, true)), MessageType::kVoteReply);
  return !replies.empty() && !replies.front().reject;
}

TEST(DistantElection, ACandidateWaitsForVotesThatTake900Milliseconds) {
  for (uint64_t seed = 1; seed <= 20; ++seed) {
    Member m = PreCandidateOf(1, seed);
    m.Step(VoteReplyFrom(2, 1, false, true));
    m.Tick(90);
    m.Step(VoteReplyFrom(2, 1));
    EXPECT_EQ(m->role(), Role::kLeader) << "seed " << seed;
  }
}

TEST(DistantFollower, LearnsOfACommitWithoutWaitingForItsOwnAcknowledgement) {
  Group group(3);
  ASSERT_TRUE(group.Elect(1));
  const auto only_from_2 = [](const Message& m) { return m.from != NodeId(3); };
  group.lets_through = only_from_2;
  group.Propose(1, "acknowledged late");
  EXPECT_LT(group[3]->commit(), group[1]->commit()) << "a near follower gets no extra message";
  group.Tick(3);
  group.lets_through = nullptr;
  group.Tick();
  group.lets_through = only_from_2;
  group.Propose(1, "not acknowledged");
  EXPECT_EQ(group[3]->commit(), group[1]->commit());
}

TEST(DistantElection, ASplitVoteIsRetriedSoon) {
  for (uint64_t seed = 1; seed <= 20; ++seed) {
    Member m = PreCandidateOf(1, seed);
    m.Step(VoteReplyFrom(2, 1, false, true));
    m.Step(VoteReplyFrom(2, 1, /*reject=*/true));
    m.Tick(30);
    EXPECT_EQ(m->role(), Role::kPreCandidate) << "seed " << seed;
  }
}

TEST(DistantElection, ThePreCandidateWithTheHigherIdYields) {
  Member low = PreCandidateOf(1);
  Member high = PreCandidateOf(2);
  EXPECT_FALSE(GrantsPreVote(low, 2));
  EXPECT_EQ(low->role(), Role::kPreCandidate);
  EXPECT_TRUE(GrantsPreVote(high, 1));
  high.Step(VoteReplyFrom(3, 1, false, true));  // Too late: `high` has abandoned its attempt.
  EXPECT_EQ(high->role(), Role::kFollower);
}

TEST(DistantElection, ANewerLogWinsOverALowerId) {
  Member low = PreCandidateOf(1);
  const auto replies = OfType(low.Step(VoteFrom(2, 1, 1, 1, true)), MessageType::kVoteReply);
  ASSERT_EQ(replies.size(), 1u);
  EXPECT_FALSE(replies.front().reject);
  EXPECT_EQ(low->role(), Role::kFollower);
}

TEST(DistantElection, APreferredMemberThatCannotWinBlocksOthersForOneTimeoutOnly) {
  Member low = PreCandidateOf(1, 1, /*voters=*/5);
  EXPECT_FALSE(GrantsPreVote(low, 2));
  low.Tick(low->options().election_ticks);
  EXPECT_TRUE(GrantsPreVote(low, 2));
}

TEST(DistantReplication, AProbeThatHeartbeatsOvertakeIsRepeatedWithoutItsEntries) {
  Member m(StoryOptions(1), Past(MembersOf(3)));
  m.Lead();
  m.Propose("large");
  m->OnPeerUnreachable(NodeId(2));
  size_t with_entries = 0;
  size_t without = 0;
  for (int round = 0; round < 5; ++round) {
    std::vector<Message> sent = m.Tick();
    const auto more = m.Step(RoundReplyFrom(2, 1, m.rounds_started.back()));
    sent.insert(sent.end(), more.begin(), more.end());
    for (const Message& append : OfType(sent, MessageType::kAppend)) {
      if (append.to == NodeId(2)) ++(append.entries.empty() ? without : with_entries);
    }
  }
  EXPECT_LE(with_entries, 1u);
  EXPECT_GE(without, 4u);
}

}  // namespace
}  // namespace holdfast::raft::test
