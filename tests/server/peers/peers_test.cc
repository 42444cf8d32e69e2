// Tests a single request from one member to another, over real transports (Peers N11).
#include "server/peers/peers.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <cstdint>
#include <functional>
#include <future>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "peer_test_util.h"

namespace holdfast::server::test {
namespace {

using raft::v1::TimeReply;

// A member that reports its id as the time of its clock.
class RespondingMember {
 public:
  explicit RespondingMember(uint64_t id) : member_(id) {
    peers_.emplace(MemberIds{kCluster, NodeId(id)}, &member_.node(), &member_.messenger(),
                   std::bind_front(&PeerTransport::NextHop, &member_.transport()));
    kAskTime.Serve(&member_.messenger(), [this, id](const PeerCallRef& call, const auto&) {
      ++requests;
      if (hangs) return;
      TimeReply reply;
      reply.set_cluster_id(kCluster);
      reply.set_member_id(id);
      reply.set_unix_ms(static_cast<int64_t>(id));
      kAskTime.Respond(call, reply);
    });
    kAskChange.Serve(&member_.messenger(), [this](const PeerCallRef& call, const auto&) {
      ++requests;
      kAskChange.Respond(call, raft::v1::ChangeMembersReply());
    });
  }
  ~RespondingMember() { member_.Stop(); }

  TestMember* operator->() { return &member_; }
  void SetPeerUrls(const std::map<uint64_t, std::vector<std::string>>& urls) {
    raft::Membership membership;
    for (const auto& [id, list] : urls) {
      membership.voters.insert(NodeId(id));
      membership.peer_urls[NodeId(id)] = list;
    }
    member_.node().KnowMembers(membership);
    member_.transport().SetMembership(membership);
  }
  template <class Request, class Reply>
  absl::StatusOr<Reply> Ask(const PeerRpc<Request, Reply>& rpc, uint64_t to) {
    const auto reply = std::make_shared<std::promise<absl::StatusOr<Reply>>>();
    peers_->Ask(rpc, NodeId(to), Request(), kDeadline,
                [reply](absl::StatusOr<Reply> result) { reply->set_value(std::move(result)); });
    return reply->get_future().get();
  }
  Peers::Replies<TimeReply> AskAll(absl::Duration timeout) {
    const auto replies = std::make_shared<std::promise<Peers::Replies<TimeReply>>>();
    peers_->AskAll(kAskTime, {}, timeout, [replies](Peers::Replies<TimeReply> result) {
      replies->set_value(std::move(result));
    });
    return replies->get_future().get();
  }

  std::atomic<int> requests = 0;
  std::atomic<bool> hangs = false;

 private:
  TestMember member_;
  std::optional<Peers> peers_;
};

// Members 1 and 3 have no working URL for each other, and both are connected to member 2.
class BrokenPeerConnection : public ::testing::Test {
 protected:
  void SetUp() override {
    one_.SetPeerUrls({{1, {one_->url()}}, {2, {"no URL", two_->url()}}, {3, {"no URL"}}});
    two_.SetPeerUrls({{1, {one_->url()}}, {2, {two_->url()}}, {3, {three_->url()}}});
    three_.SetPeerUrls({{1, {}}, {2, {two_->url()}}, {3, {three_->url()}}});
    ASSERT_TRUE(Eventually([this] {
      return one_->transport().NextHop(NodeId(3)) == NodeId(2) &&
             three_->transport().NextHop(NodeId(1)) == NodeId(2);
    }));
  }

  RespondingMember one_{1};
  RespondingMember two_{2};
  RespondingMember three_{3};
};

TEST_F(BrokenPeerConnection, EveryMemberRespondsOnce) {
  Peers::Replies<TimeReply> replies = one_.AskAll(kDeadline);
  EXPECT_EQ(replies.size(), 2U);
  EXPECT_EQ(replies[NodeId(2)].value().unix_ms(), 2);
  EXPECT_EQ(replies[NodeId(3)].value().unix_ms(), 3);
  EXPECT_EQ(three_.Ask(kAskTime, 1).value().unix_ms(), 1);
  EXPECT_THAT((std::vector<int>{one_.requests, two_.requests, three_.requests}),
              ::testing::Each(1));
}

TEST_F(BrokenPeerConnection, AMemberOfAnotherInstallationExecutesNoRequest) {
  one_->messenger().SetIncarnation([] { return uint64_t{1} << 60; });
  two_->messenger().SetIncarnation([] { return uint64_t{2} << 60; });
  EXPECT_THAT(one_.Ask(kAskChange, 2).status().ToString(), ::testing::HasSubstr("OTHER_STORE"));
  EXPECT_FALSE(one_.Ask(kAskTime, 3).ok());
  EXPECT_EQ(two_.requests + three_.requests, 0);
}

TEST_F(BrokenPeerConnection, ARequestToAHangingMemberTimesOut) {
  two_.hangs = true;
  three_.hangs = true;
  Peers::Replies<TimeReply> replies = one_.AskAll(absl::Milliseconds(20));
  EXPECT_TRUE(absl::IsDeadlineExceeded(replies[NodeId(2)].status()));
  EXPECT_TRUE(absl::IsUnavailable(replies[NodeId(3)].status())) << "why its own URL failed";
}

TEST_F(BrokenPeerConnection, AChangeOfTheMembershipIsNotRelayed) {
  EXPECT_TRUE(one_.Ask(kAskChange, 2).ok());
  EXPECT_TRUE(absl::IsFailedPrecondition(three_.Ask(kAskChange, 1).status()));
  EXPECT_EQ(one_.requests, 0);
}

TEST_F(BrokenPeerConnection, NothingIsRelayedForAnUnidentifiedCaller) {
  raft::v1::RelayRequest request;
  request.set_to(3);
  request.set_path(std::string(kAskTime.path));
  constexpr PeerRpc<raft::v1::RelayRequest, raft::v1::RelayedReply> kRelay = {
      "/holdfast.raft.v1.PeerRelay/Ask"};
  EXPECT_TRUE(absl::IsFailedPrecondition(AskAt(two_->url(), kRelay, request).status()));
  EXPECT_EQ(three_.requests, 0);
}

}  // namespace
}  // namespace holdfast::server::test
