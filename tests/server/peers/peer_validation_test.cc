// Tests which member stops and which is rejected when members of different stores or histories
// connect.
#include "server/peers/peer_validation.h"

#include <gtest/gtest.h>

#include <cstdint>

namespace holdfast::server {
namespace {

class MeetingTest : public testing::Test {
 protected:
  using Consequence = Meeting::Consequence;
  static constexpr bool kDialed = true;
  static constexpr bool kAccepted = false;

  static raft::v1::Hello HelloOf(uint64_t from, const protocol::StoreId& store) {
    raft::v1::Hello hello;
    hello.set_from(from);
    hello.set_cluster_id(store.cluster_id);
    hello.set_incarnation(store.incarnation);
    if (store.known()) hello.set_store(store.ToText());
    return hello;
  }
  Meeting MeetAs(const protocol::StoreId& own, const raft::v1::Hello& hello, bool dialed,
                 bool contradicts = false) const {
    return Meet({NodeId(1), own, members_, has_leader_}, hello, dialed, contradicts);
  }

  const protocol::StoreId first_ = {7, 0x1234'5678'9abc'def0};
  const protocol::StoreId forced_ = protocol::SuccessorOf(first_, 7, 1000, 1);
  const protocol::StoreId restored_ = protocol::SuccessorOf(first_, 8, 2000, 2);
  raft::Membership members_ = [] {
    raft::Membership three;
    three.voters = {NodeId(1), NodeId(2), NodeId(3)};
    return three;
  }();
  bool has_leader_ = false;
};

TEST_F(MeetingTest, AnOldMemberIsToldEvenIfNobodyHasHeardOfIt) {
  for (const protocol::StoreId& own : {forced_, restored_}) {
    const Meeting meeting = MeetAs(own, HelloOf(99, first_), kAccepted);
    EXPECT_TRUE(absl::IsPermissionDenied(meeting.refusal)) << meeting.refusal;
    EXPECT_EQ(meeting.consequence, Consequence::kNone);
  }
}

TEST_F(MeetingTest, TheOlderStopsWhicheverHasDialed) {
  for (const bool dialed : {kDialed, kAccepted}) {
    EXPECT_EQ(MeetAs(first_, HelloOf(2, forced_), dialed).consequence, Consequence::kReplaced);
    EXPECT_EQ(MeetAs(forced_, HelloOf(2, first_), dialed).consequence, Consequence::kNone);
    EXPECT_FALSE(MeetAs(forced_, HelloOf(2, first_), dialed).refusal.ok());
  }
}

TEST_F(MeetingTest, ARestoredStoreStopsOnlyThoseWhoExpectAMemberAtItsAddress) {
  EXPECT_EQ(MeetAs(forced_, HelloOf(9, restored_), kDialed).consequence, Consequence::kReplaced);
  EXPECT_EQ(MeetAs(forced_, HelloOf(9, restored_), kAccepted).consequence, Consequence::kNone);
  for (const bool dialed : {kDialed, kAccepted}) {
    const Meeting copy = MeetAs(first_, HelloOf(2, protocol::SuccessorOf({}, 8, 2000, 5)), dialed);
    EXPECT_TRUE(absl::IsFailedPrecondition(copy.refusal));
    EXPECT_EQ(copy.consequence, Consequence::kNone);
  }
}

TEST_F(MeetingTest, AReplayingMemberOfAnEarlierReleaseIsNotStopped) {
  raft::v1::Hello hello = HelloOf(2, first_);
  hello.clear_store();
  EXPECT_TRUE(absl::IsFailedPrecondition(MeetAs(forced_, hello, kAccepted).refusal));
}

TEST_F(MeetingTest, AForcedStoreAdmitsAPeerWithoutAStoreOnlyIfItIsAMember) {
  EXPECT_TRUE(MeetAs(forced_, HelloOf(2, {7, 0}), kAccepted).refusal.ok());
  EXPECT_TRUE(absl::IsUnavailable(MeetAs(forced_, HelloOf(99, {7, 0}), kAccepted).refusal));
}

TEST_F(MeetingTest, OfTwoHistoriesOnlyTheOneWithoutALeaderIsLost) {
  raft::v1::Hello hello = HelloOf(2, first_);
  const auto consequence = [&] {
    const Meeting meeting = MeetAs(first_, hello, kDialed, /*contradicts=*/true);
    EXPECT_FALSE(meeting.refusal.ok());
    return meeting.consequence;
  };
  EXPECT_EQ(consequence(), Consequence::kNone) << "neither has a leader";
  hello.add_led_voters(2);
  EXPECT_EQ(consequence(), Consequence::kNone) << "the peer leads only itself";
  hello.add_led_voters(3);
  EXPECT_EQ(consequence(), Consequence::kLostHistory);
  has_leader_ = true;
  EXPECT_EQ(consequence(), Consequence::kNone);
}

}  // namespace
}  // namespace holdfast::server
