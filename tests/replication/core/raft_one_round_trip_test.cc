// Tests how a distant follower that forms a majority with the leader commits and reads in one round
// trip (Freshness T1 to T5).
#include <gtest/gtest.h>

#include "member.h"
#include "replication/read_queue.h"

namespace holdfast::raft::test {
namespace {

// Returns member 1 as the leader of term 1. All other members are distant, and have acknowledged
// its first entry.
Member DistantLeader(size_t voters = 3, size_t learners = 0) {
  Member leader(StoryOptions(1), Past(MembersOf(voters, learners)));
  leader.Lead();
  std::set<NodeId> peers;
  for (uint64_t id = 2; id <= voters + learners; ++id) {
    leader.Step(AckFrom(id, 1, 1));
    peers.insert(NodeId(id));
  }
  leader->SetDistant(peers);
  return leader;
}

// Returns the highest index that the heartbeats in `sent` announce to member `to`, or 0.
uint64_t Announced(const std::vector<Message>& sent, uint64_t to) {
  uint64_t index = 0;
  for (const Message& m : OfType(sent, MessageType::kHeartbeat)) {
    if (m.to == NodeId(to)) index = std::max(index, m.match_index.value);
  }
  return index;
}

Message Announcement(uint64_t from, uint64_t term, uint64_t index) {
  Message m = HeartbeatFrom(from, term, /*round=*/0);
  m.match_index = Index(index);
  return m;
}

std::vector<Message> ReadIndexReplies(Member& leader, uint64_t from, uint64_t term) {
  Message request = HeartbeatFrom(from, term);
  request.type = MessageType::kReadIndex;
  request.read_id = 7;
  return OfType(leader.Step(request), MessageType::kReadIndexReply);
}

TEST(OneRoundTrip, TheLeaderAnnouncesAfterItsOwnFlushAndOnlyToDistantVoters) {
  Member leader = DistantLeader(3, /*learners=*/1);
  leader->SetDistant({NodeId(3), NodeId(4)});
  leader.hold_disk = true;
  EXPECT_EQ(Announced(leader.Propose("x"), 3), 0u);
  const std::vector<Message> sent = leader.FinishWrites();
  EXPECT_EQ(Announced(sent, 2), 0u);
  EXPECT_EQ(Announced(sent, 3), 2u);
  EXPECT_EQ(Announced(sent, 4), 0u);
}

TEST(OneRoundTrip, TwoOfFourOrFiveVotersAreNoMajority) {
  for (const size_t voters : {4, 5}) {
    Member leader = DistantLeader(voters);
    EXPECT_EQ(Announced(leader.Propose("x"), 2), 0u);
    EXPECT_TRUE(ReadIndexReplies(leader, 2, 1).empty());
  }
}

TEST(OneRoundTrip, ItPausesWhileTheMembershipChanges) {
  Member leader = DistantLeader(4);
  ASSERT_TRUE(leader->ProposeMembers(MembersOf(3, /*learners=*/1)).ok());
  EXPECT_EQ(Announced(leader.Run(), 2), 0u);
  EXPECT_TRUE(ReadIndexReplies(leader, 2, 1).empty());
  leader.Step(AckFrom(2, 1, 2));
  EXPECT_EQ(Announced(leader.Propose("x"), 2), 3u);
}

TEST(OneRoundTrip, ALargeEntryIsNotAnnouncedSoThatReadsDoNotWaitForIt) {
  Member leader = DistantLeader();
  const std::string large(leader->options().max_announced_bytes, 'x');
  EXPECT_EQ(Announced(leader.Propose(large), 2), 0u);
  EXPECT_EQ(ReadIndexReplies(leader, 2, 1).at(0).read_index, Index(1));
}

TEST(OneRoundTrip, AFollowerCommitsWhatIsDurableOnBoth) {
  Member follower(StoryOptions(2), Past(MembersOf(3)));
  follower.hold_disk = true;
  follower.Step(AppendFrom(1, 1, 0, 0, EntriesOf(1, {1, 1, 1})));
  follower.Step(Announcement(1, 1, 2));
  EXPECT_EQ(follower->commit(), Index(0));
  follower.FinishWrites();
  EXPECT_EQ(follower->commit(), Index(2));
}

TEST(OneRoundTrip, AFollowerCommitsAnOlderTermOnlyWithAnEntryOfTheCurrentOne) {
  Member follower(StoryOptions(2), Past(MembersOf(3), 1, 0, 0, {1, 1}));
  follower.Step(AppendFrom(1, 2, 2, 1, EntriesOf(3, {2})));
  follower.Step(Announcement(1, 2, 2));
  EXPECT_EQ(follower->commit(), Index(0));
  follower.Step(Announcement(1, 2, 3));
  EXPECT_EQ(follower->commit(), Index(3));
}

TEST(OneRoundTrip, AnAnnouncementEndsWithItsTerm) {
  Member follower(StoryOptions(2), Past(MembersOf(3)));
  follower.Step(Announcement(1, 1, 5));
  follower.Step(AppendFrom(3, 2, 0, 0, EntriesOf(1, {2})));
  EXPECT_EQ(follower->commit(), Index(0));
}

TEST(OneRoundTrip, ReadsAndProofsCoverWhatWasAnnounced) {
  Member leader = DistantLeader();
  leader.Propose("x");
  ASSERT_EQ(leader->commit(), Index(1));
  EXPECT_EQ(ReadIndexReplies(leader, 2, 1).at(0).read_index, Index(2));
  Message probe = HeartbeatFrom(3, 1);
  probe.type = MessageType::kProbe;
  leader.Step(probe);
  leader->StartRead(1);
  leader.Run();
  const auto sent = leader.Step(RoundReplyFrom(3, 1, leader.rounds_started.back()));
  EXPECT_EQ(leader.reads.at(0).index, Index(2));
  EXPECT_EQ(leader.rounds_confirmed.back().index, Index(2));
  EXPECT_EQ(OfType(sent, MessageType::kConfirm).at(0).read_index, Index(2));
}

TEST(OneRoundTrip, AReadIsNotAnsweredBeforeTheTermsFirstCommit) {
  Member leader(StoryOptions(1), Past(MembersOf(3)));
  leader.Lead();
  leader->SetDistant({NodeId(2)});
  ASSERT_FALSE(leader->own_term_committed());
  EXPECT_TRUE(ReadIndexReplies(leader, 2, 1).empty());
}

TEST(OneRoundTrip, OnlyAVoterInTheSameTermIsAnsweredAtOnce) {
  Member leader = DistantLeader(3, /*learners=*/1);
  EXPECT_TRUE(ReadIndexReplies(leader, 4, 1).empty());
  EXPECT_TRUE(ReadIndexReplies(leader, 2, 2).empty());
}

TEST(OneRoundTrip, SeveralReadRoundsAreInFlightOnlyToADistantMajority) {
  for (const bool both : {false, true}) {
    Member leader = DistantLeader();
    if (!both) leader->SetDistant({NodeId(3)});
    leader.rounds_started.clear();
    for (uint64_t id = 1; id <= 20; ++id) {
      leader->StartRead(id);
      leader.Run();
    }
    EXPECT_EQ(leader.rounds_started.size(), both ? 8u : 1u);
  }
}

TEST(OneRoundTrip, AReadAsksAgainIfItsIndexMayNeverBeReached) {
  ReadQueue reads(/*ask_again_ns=*/1000, /*boot=*/1);
  std::optional<Index> served;
  reads.Add({INT64_MAX, [&served](absl::StatusOr<Index> index) { served = *index; }});
  reads.Grant(reads.Ask(0).value_or(0), Index(9));
  reads.AskAgainAbove(Index(5));
  reads.Grant(reads.Ask(0).value_or(0), Index(6));
  reads.OnApplied(Index(6));
  EXPECT_EQ(served, Index(6));
}

TEST(ChosenLeader, OnlyAnOperatorsTransferIsMarked) {
  Group group(3);
  ASSERT_TRUE(group.Elect(1));
  ASSERT_TRUE(group[1]->TransferLeadership(NodeId(2), /*chosen=*/true).ok());
  group.Tick();
  EXPECT_TRUE(group[2]->TakeChosen());
  EXPECT_FALSE(group[2]->TakeChosen());
  ASSERT_TRUE(group[2]->TransferLeadership(NodeId(3)).ok());
  group.Tick();
  ASSERT_EQ(group.Leader(), 3u);
  EXPECT_FALSE(group[3]->TakeChosen());
  ASSERT_TRUE(group[3]->TransferLeadership(NodeId(3), /*chosen=*/true).ok());
  EXPECT_TRUE(group[3]->TakeChosen());
}

}  // namespace
}  // namespace holdfast::raft::test
