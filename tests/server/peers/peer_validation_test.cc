// Tests which member stops and which is rejected when members of different stores or histories
// connect.
#include "server/peers/peer_validation.h"

#include <gtest/gtest.h>

#include <cstdint>

namespace holdfast::server {
namespace {

class PeerValidationTest : public testing::Test {
 protected:
  using Consequence = PeerValidation::Consequence;
  static constexpr bool kOutgoing = true;
  static constexpr bool kIncoming = false;

  static raft::v1::Hello HelloOf(uint64_t from, const protocol::StoreId& store) {
    raft::v1::Hello hello;
    hello.set_from(from);
    hello.set_cluster_id(store.cluster_id);
    hello.set_incarnation(store.incarnation);
    if (store.known()) hello.set_store(store.ToText());
    return hello;
  }
  PeerValidation ValidateAs(const protocol::StoreId& own, const raft::v1::Hello& hello,
                            bool outgoing, bool contradicts = false) const {
    return ValidatePeer({NodeId(1), own, members_, has_leader_}, hello, outgoing, contradicts);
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

TEST_F(PeerValidationTest, AMemberOfAReplacedStoreIsDeniedEvenIfItIsUnknown) {
  for (const protocol::StoreId& own : {forced_, restored_}) {
    const PeerValidation validation = ValidateAs(own, HelloOf(99, first_), kIncoming);
    EXPECT_TRUE(absl::IsPermissionDenied(validation.rejection)) << validation.rejection;
    EXPECT_EQ(validation.consequence, Consequence::kNone);
  }
}

TEST_F(PeerValidationTest, TheOlderStoreStopsWhicheverSideConnects) {
  for (const bool outgoing : {kOutgoing, kIncoming}) {
    EXPECT_EQ(ValidateAs(first_, HelloOf(2, forced_), outgoing).consequence,
              Consequence::kReplaced);
    EXPECT_EQ(ValidateAs(forced_, HelloOf(2, first_), outgoing).consequence, Consequence::kNone);
    EXPECT_FALSE(ValidateAs(forced_, HelloOf(2, first_), outgoing).rejection.ok());
  }
}

TEST_F(PeerValidationTest, ARestoredStoreStopsOnlyThoseWhoExpectAMemberAtItsAddress) {
  EXPECT_EQ(ValidateAs(forced_, HelloOf(9, restored_), kOutgoing).consequence,
            Consequence::kReplaced);
  EXPECT_EQ(ValidateAs(forced_, HelloOf(9, restored_), kIncoming).consequence, Consequence::kNone);
  for (const bool outgoing : {kOutgoing, kIncoming}) {
    const PeerValidation copy =
        ValidateAs(first_, HelloOf(2, protocol::SuccessorOf({}, 8, 2000, 5)), outgoing);
    EXPECT_TRUE(absl::IsFailedPrecondition(copy.rejection));
    EXPECT_EQ(copy.consequence, Consequence::kNone);
  }
}

TEST_F(PeerValidationTest, AnUnusedStoreStopsNoMemberAndIsContestedOnlyByALeader) {
  const PeerValidation::Self self = {
      .self = NodeId(1), .store = restored_, .membership = members_, .is_in_use = false};
  raft::v1::Hello hello = HelloOf(99, first_);
  for (const Consequence expected : {Consequence::kNone, Consequence::kContested}) {
    const PeerValidation validation = ValidatePeer(self, hello, kIncoming, /*contradicts=*/false);
    EXPECT_TRUE(absl::IsFailedPrecondition(validation.rejection)) << validation.rejection;
    EXPECT_EQ(validation.consequence, expected);
    hello.add_led_voters(99);
  }
}

TEST_F(PeerValidationTest, AForcedStoreAdmitsAPeerWithoutAStoreOnlyIfItIsAMember) {
  EXPECT_TRUE(ValidateAs(forced_, HelloOf(2, {7, 0}), kIncoming).rejection.ok());
  EXPECT_TRUE(absl::IsUnavailable(ValidateAs(forced_, HelloOf(99, {7, 0}), kIncoming).rejection));
}

TEST_F(PeerValidationTest, OfTwoHistoriesOnlyTheOneWithoutALeaderIsLost) {
  raft::v1::Hello hello = HelloOf(2, first_);
  const auto consequence = [&] {
    const PeerValidation validation = ValidateAs(first_, hello, kOutgoing, /*contradicts=*/true);
    EXPECT_FALSE(validation.rejection.ok());
    return validation.consequence;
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
