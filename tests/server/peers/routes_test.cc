// Tests relaying through a third member (Peers N9), with real transports of which two have no URL
// for each other.
#include <gtest/gtest.h>

#include <atomic>

#include "peer_test_util.h"

namespace holdfast::server::test {
namespace {

// Each member connects only to its neighbors in `row`.
void ConnectInARow(const std::vector<TestMember*>& row) {
  for (size_t i = 0; i < row.size(); ++i) {
    std::map<uint64_t, std::vector<std::string>> urls;
    for (size_t j = 0; j < row.size(); ++j) {
      urls[row[j]->id()] = {};
      if (j + 1 >= i && j <= i + 1) urls[row[j]->id()] = {row[j]->url()};
    }
    row[i]->KnowUrls(urls);
  }
}

bool GoesThrough(TestMember& from, uint64_t to, uint64_t hop) {
  return Eventually([&] { return from.transport().NextHop(NodeId(to)) == NodeId(hop); });
}

TEST(Routes, MessagesGoThroughAThirdMemberOnceAndInOrder) {
  TestMember one(1), two(2), three(3);
  ConnectInARow({&one, &two, &three});
  ASSERT_TRUE(GoesThrough(one, 3, 2));
  ASSERT_TRUE(GoesThrough(three, 1, 2));
  for (uint64_t round = 1; round <= 3; ++round) one.Send(Heartbeat(1, 3, round));
  three.Send(Append(3, 1, 0, 100'000));
  ASSERT_TRUE(three.node().WaitReceived(1, 3));
  ASSERT_TRUE(one.node().WaitReceived(3, 1));
  EXPECT_EQ(three.node().rounds(1), (std::vector<uint64_t>{1, 2, 3}));
  EXPECT_EQ(two.node().receive_calls(), 0u);
  EXPECT_EQ(one.transport().topology().relays.size(), 1u);
}

TEST(Routes, TheRouteEndsWithEitherStreamAndGivesWayToADirectOne) {
  TestMember one(1), two(2), three(3);
  ConnectInARow({&one, &two, &three});
  ASSERT_TRUE(GoesThrough(one, 3, 2));
  three.Stop();
  EXPECT_TRUE(GoesThrough(one, 3, 3));
  three.Start();
  ConnectInARow({&one, &two, &three});
  ASSERT_TRUE(GoesThrough(one, 3, 2));
  one.Know({&one, &two, &three});
  ASSERT_TRUE(one.node().WaitConnected(3));
  EXPECT_EQ(one.transport().NextHop(NodeId(3)), NodeId(3));
}

TEST(Routes, ThereIsOneExtraHopAtMost) {
  TestMember one(1), two(2), three(3), four(4);
  ConnectInARow({&one, &two, &three, &four});
  ASSERT_TRUE(GoesThrough(two, 4, 3));
  ASSERT_TRUE(GoesThrough(one, 3, 2));
  EXPECT_EQ(one.transport().NextHop(NodeId(4)), NodeId(4));
}

TEST(Routes, AMemberThatLostItsDataIsIgnoredEvenThroughARelay) {
  TestMember one(1, [](PeerTransport::Options* options) { options->disk_id = 0xbad; });
  TestMember two(2);
  TestMember three(3, [](PeerTransport::Options* options) {
    options->published_disk = [](NodeId id) { return id == NodeId(1) ? 0xd1 : 0; };
  });
  TestMember four(4);
  two.Know({&one, &two, &three, &four});
  for (TestMember* member : {&one, &three, &four}) member->Know({member, &two});
  ASSERT_TRUE(GoesThrough(one, 3, 2));
  ASSERT_TRUE(GoesThrough(one, 4, 2));
  ASSERT_TRUE(GoesThrough(four, 1, 2));
  // Once the second heartbeat has arrived, the relay has forwarded the first. The relay's own
  // heartbeat arrives after that one.
  one.Send(Heartbeat(1, 3, 1));
  one.Send(Heartbeat(1, 4, 1));
  ASSERT_TRUE(four.node().WaitReceived(1, 1));
  two.Send(Heartbeat(2, 3, 1));
  ASSERT_TRUE(three.node().WaitReceived(2, 1));
  EXPECT_TRUE(three.node().rounds(1).empty());
  EXPECT_EQ(three.transport().NextHop(NodeId(1)), NodeId(1));
}

TEST(Routes, ARouteEndsWhenTheLossOfDataBecomesKnown) {
  std::atomic<uint64_t> published = 0;
  TestMember one(1, [](PeerTransport::Options* options) { options->disk_id = 0xbad; });
  TestMember two(2);
  TestMember three(3, [&published](PeerTransport::Options* options) {
    options->published_disk = [&published](NodeId id) {
      return id == NodeId(1) ? published.load() : 0;
    };
  });
  ConnectInARow({&one, &two, &three});
  ASSERT_TRUE(GoesThrough(three, 1, 2));
  published = 0xd1;
  EXPECT_TRUE(GoesThrough(three, 1, 1));
}

}  // namespace
}  // namespace holdfast::server::test
