// Tests that a member refuses a peer whose release is before 1.0.0, or does not support the cluster
// version of the data (Peers N12, Auth G2). Peer messages call the cluster version `level`.
#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <atomic>
#include <functional>

#include "peer_snapshot_test_util.h"

namespace holdfast::server::test {
namespace {

using ::testing::IsEmpty;

MATCHER_P(IsRefusal, words, "") { return absl::IsFailedPrecondition(arg) && Says(arg, words); }

constexpr uint32_t kVersionBeforeOldest = kOldestPeerVersion - 1;
constexpr uint32_t kNextVersion = kNewestClusterVersion + 1;
constexpr char kMemberOneIsTooOld[] =
    "member 1 runs a release before 1.0.0: upgrade the cluster to 1.0.0 first, or stop all members "
    "and upgrade them together";

raft::v1::Frame HelloAt(uint32_t version, uint64_t from, uint64_t to) {
  raft::v1::Frame frame = HelloFrame(from, to);
  frame.mutable_hello()->set_level(version);
  return frame;
}

TEST(UnsupportedRelease, IsRefusedWhenItConnectsAlthoughTheDataHasNoVersion) {
  TestMember two(2);
  for (const uint32_t version : {0u, kVersionBeforeOldest})
    EXPECT_THAT(HandStream(two, HelloAt(version, 1, 2)).Wait(), IsRefusal(kMemberOneIsTooOld));
  EXPECT_EQ(two.node().connected(1), 0);
  const HandStream oldest(two, HelloAt(kOldestPeerVersion, 1, 2));
  EXPECT_TRUE(two.node().WaitConnected(1));
}

TEST(UnsupportedRelease, IsToldWhyWhenItRespondsToAConnection) {
  std::atomic<bool> was_told = false;
  const FakePeer old(kStreamPath, [&was_told](PeerCall* stream) {
    stream->Write(HelloAt(kVersionBeforeOldest, 2, 1).SerializeAsString());
    if (Says(stream->Wait(), "member 2 runs a release before 1.0.0")) was_told = true;
    return absl::OkStatus();
  });
  TestMember one(1);
  one.KnowUrls({{2, {old.url()}}});
  EXPECT_TRUE(Eventually([&] { return was_told.load(); }));
  EXPECT_EQ(one.node().connected(2), 0);
}

TEST(UnsupportedRelease, CannotSendASnapshot) {
  TestMember two(2);
  raft::v1::SnapshotMeta meta = Meta({{"a", 4}});
  meta.set_level(kVersionBeforeOldest);
  HandSender sender(two);
  sender.Write(MetaChunk(meta));
  EXPECT_THAT(sender.Finish(), IsRefusal(kMemberOneIsTooOld));
  EXPECT_THAT(two.SnapshotDirs(), IsEmpty());
}

TEST(UnsupportedRelease, GetsNoByteOfASnapshotThatItAsksFor) {
  const FakePeer old(kSnapshotPath, [](PeerCall* call) {
    for (raft::v1::SnapshotChunk chunk; ReadMessage(call, &chunk); call->Write(""))
      EXPECT_EQ(chunk.data(), "");
    return absl::AlreadyExistsError("taken");
  });
  TestMember two(2, [](PeerTransport::Options* o) { o->snapshot_needs_stream = false; });
  two.KnowUrls({{1, {old.url()}}});
  const Checkpoint checkpoint(Files{{"a", "secret"}});
  EXPECT_THAT(Send(two, 1, checkpoint.dir()).Wait(), IsRefusal(kMemberOneIsTooOld));
}

// A relay of 1.0.0 admits such a member as long as the cluster's version is low.
TEST(UnsupportedRelease, IsNotReachedThroughARelay) {
  TestMember two(2);
  HandStream relay(two, HelloFrame(1, 2));
  raft::v1::Frame frame;
  for (const auto& [id, version] : {std::pair(3, kVersionBeforeOldest), {4, kOldestPeerVersion}}) {
    raft::v1::Neighbors::Member& member = *frame.mutable_neighbors()->add_members();
    member.set_id(id);
    member.set_level(version);
  }
  relay.Write(frame);
  ASSERT_TRUE(Eventually([&] { return two.transport().NextHop(NodeId(4)) == NodeId(1); }));
  EXPECT_EQ(two.transport().NextHop(NodeId(3)), NodeId(3));
}

// Member 2 runs a future release. The parameter is the id of the member with this release: as
// member 1 it opens the connection, and as member 3 it accepts it.
class OldPeer : public testing::TestWithParam<uint64_t> {
 protected:
  static std::function<void(PeerTransport::Options*)> NewProgram(std::atomic<uint32_t>* level) {
    return [level](PeerTransport::Options* options) {
      options->program_level = kNextVersion;
      // The stream to a member that is too old may close before a snapshot begins.
      options->snapshot_needs_stream = false;
      options->data_level = [level] { return level->load(); };
      options->on_level = [level](uint32_t to) {
        *level = std::max(level->load(), to);
        return absl::OkStatus();
      };
    };
  }
  void SetUp() override {
    for (TestMember* member : {&new_, &old_}) member->Know({&new_, &old_});
    ASSERT_TRUE(new_.node().WaitConnected(old_.id()) && old_.node().WaitConnected(2));
    for (TestMember* member : {&new_, &old_}) member->node().AnswerSnapshots(absl::OkStatus());
  }
  absl::Status Snapshot(TestMember& from, uint64_t to) const {
    return Send(from, to, checkpoint_.dir()).Wait();
  }

  const Checkpoint checkpoint_{Files{{"a", "secret"}}};
  std::atomic<uint32_t> level_{0};
  TestMember new_{2, NewProgram(&level_)}, old_{GetParam()};
};
INSTANTIATE_TEST_SUITE_P(, OldPeer, testing::Values(1, 3));

TEST_P(OldPeer, ReceivesNothingMoreOnAnOpenStream) {
  new_.Send(Heartbeat(2, old_.id(), 1));
  ASSERT_TRUE(old_.node().WaitReceived(2, 1));
  level_ = kNextVersion;
  new_.Send(Append(2, old_.id(), 2, 10));
  ASSERT_TRUE(old_.node().WaitLost(2));
  EXPECT_THAT(old_.node().rounds(2), testing::ElementsAre(1));
}

TEST_P(OldPeer, HasItsMessagesDroppedOnAnOpenStream) {
  level_ = kNextVersion;
  old_.Send(Heartbeat(old_.id(), 2, 1));
  ASSERT_TRUE(new_.node().WaitLost(old_.id()));
  EXPECT_THAT(new_.node().rounds(old_.id()), IsEmpty());
}

TEST_P(OldPeer, LosesAnIdleStreamAndLearnsWhyAtItsNextHandshake) {
  level_ = kNextVersion;
  ASSERT_TRUE(new_.node().WaitLost(old_.id()));
  EXPECT_THAT(HandStream(new_, HelloFrame(old_.id(), 2)).Wait(),
              IsRefusal(fmt::format("member {} is too old", old_.id())));
}

TEST_P(OldPeer, ExchangesSnapshotsOnlyUntilTheVersionIsRaised) {
  EXPECT_EQ(Snapshot(new_, old_.id()), absl::OkStatus());
  EXPECT_EQ(Snapshot(old_, 2), absl::OkStatus());
  level_ = kNextVersion;
  EXPECT_THAT(Snapshot(new_, old_.id()), IsRefusal("too old"));
  EXPECT_THAT(Snapshot(old_, 2), IsRefusal("too old"));
}

TEST_P(OldPeer, OnceUpgradedGetsTheVersionWithItsSnapshot) {
  old_.Stop();
  level_ = kNextVersion;
  std::atomic<uint32_t> member_version{0};
  TestMember upgraded(old_.id(), NewProgram(&member_version));
  for (TestMember* member : {&new_, &upgraded}) member->Know({&new_, &upgraded});
  ASSERT_TRUE(new_.node().WaitConnected(old_.id(), 2));
  upgraded.node().AnswerSnapshots(absl::OkStatus());
  EXPECT_EQ(Snapshot(new_, old_.id()), absl::OkStatus());
  EXPECT_EQ(member_version, kNextVersion);
}

}  // namespace
}  // namespace holdfast::server::test
