// Tests the limits of the client port (Wire W4). Exceeding a limit causes the protocol's proper
// error, and a flood harms only the client that sends it.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <string>
#include <utility>
#include <vector>

#include "tests/wire/frame_client.h"

namespace holdfast::server::frames {
namespace {

using namespace std::chrono_literals;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::StartsWith;

TEST(Bounds, AProtocolErrorClosesOnlyItsConnection) {
  const std::string open_head = Frame(NGHTTP2_HEADERS, 0, 1, "\x82");
  std::string endless_head = open_head;
  for (int i = 0; i < 100; ++i) endless_head += Frame(NGHTTP2_CONTINUATION, 0, 1);
  // Adds one field of 4,000 bytes to the HPACK table, and refers to it 10,000 times with one byte
  // each.
  const std::string swelling =
      '\x40' + Literal("a") + Literal(std::string(4000, 'b')) + std::string(10'000, '\xbe');
  const std::vector<std::pair<std::string, std::string>> cases = {
      {std::string(100, '\xff'), "FRAME_SIZE_ERROR"},
      {Data(0, "x"), "PROTOCOL_ERROR"},
      {EchoRequest(2, "even"), "PROTOCOL_ERROR"},
      {open_head + Ping(), "PROTOCOL_ERROR"},
      {Frame(NGHTTP2_PING, 0, 0, "short"), "FRAME_SIZE_ERROR"},
      {Frame(NGHTTP2_HEADERS, NGHTTP2_FLAG_END_HEADERS, 1, "\xfe"), "COMPRESSION_ERROR"},
      {WindowUpdate(0, INT32_MAX), "FLOW_CONTROL_ERROR"},
      {endless_head, "CONTINUATION"},
      {Frame(NGHTTP2_HEADERS, NGHTTP2_FLAG_END_HEADERS, 1, swelling), "too_many_headers"},
      {Call(1, "Chat") + Call(3, "Chat") + Call(5, "Chat"), "max concurrent streams"},
  };
  SteppedPort port({.max_streams = 2});
  Client other(&port);
  for (const auto& [bytes, expected] : cases) {
    Client client(&port);
    client.Send(bytes);
    EXPECT_THAT(client.goaway, HasSubstr(expected));
    EXPECT_TRUE(client.closed) << expected;
  }
  EXPECT_EQ(port.refused(Rejections::kProtocol), cases.size());
  EXPECT_THAT(Client(&port, "PRI * HTTP/2 and so on and on").goaway, HasSubstr("PROTOCOL_ERROR"));
  EXPECT_TRUE(other.IsServed(1));
}

TEST(Bounds, TheGoAwayOfAGoClientIsNoProtocolError) {
  SteppedPort port;
  Client client(&port);
  ASSERT_TRUE(client.IsServed(1));
  client.Send(Frame(NGHTTP2_GOAWAY, 0, 0, Number(1) + Number(NGHTTP2_NO_ERROR) + "shutdown"));
  EXPECT_THAT(client.goaway, HasSubstr("NO_ERROR"));
  EXPECT_TRUE(client.closed);
  EXPECT_EQ(port.refused(Rejections::kProtocol), 0);
}

TEST(Bounds, AnIgnoredWindowIsAFlowControlError) {
  SteppedPort port;
  Client client(&port);
  client.Send(Call(1, "Chat", {{"hold", ""}}) + Data(1, std::string(2 << 20, '\0'), false));
  if (nghttp2_version(0x014300) == nullptr) {
    EXPECT_EQ(client.streams[1].reset, NGHTTP2_FLOW_CONTROL_ERROR);
    EXPECT_TRUE(client.IsServed(3));
  } else {  // Since version 1.67, nghttp2 closes the whole connection.
    EXPECT_THAT(client.goaway, HasSubstr("FLOW_CONTROL_ERROR"));
  }
  EXPECT_TRUE(Client(&port).IsServed(1));
}

TEST(Bounds, AMalformedHeadEndsOnlyItsStream) {
  SteppedPort port;
  Client client(&port);
  client.Send(Call(3, "Say", {{"Capital", "x"}}));
  EXPECT_EQ(client.streams[3].reset, NGHTTP2_PROTOCOL_ERROR);
  client.Wait(1min);
  EXPECT_TRUE(client.IsServed(5));
}

TEST(Bounds, AnIncompletePrefaceOrRequestTimesOut) {
  SteppedPort port;
  Client preface(&port, "PRI * HTTP/2");
  Client head(&port, ClientPreface() + Call(1, "Say").substr(0, 20));
  Client body(&port, ClientPreface() + Call(1, "Say") + Head(3, "POST", "/") + Call(5, "Chat"));
  preface.Wait(9900ms);
  EXPECT_FALSE(preface.closed);
  for (Client* late : {&preface, &head}) {
    late->Wait(100ms);
    EXPECT_THAT(late->goaway, HasSubstr("too_slow"));
  }
  body.Wait(50s);
  EXPECT_EQ(body.streams[1].status(), "4 timed out while receiving the request");
  EXPECT_EQ(body.streams[3].fields[":status"], "408");
  EXPECT_FALSE(body.streams[5].ended) << "a stream may be silent for ever";
}

TEST(Bounds, HonestCancellationsPassAndAFloodOfThemDoesNot) {
  SteppedPort port;
  Client client(&port, ClientPreface() + Call(1, "Chat"));
  int id = 3;
  const auto one_second = [&](int calls) {
    std::string bytes;
    for (int i = 0; i < calls; ++i, id += 2) bytes += Call(id, "Say") + Cancel(id);
    client.Send(bytes);
    client.Wait(1s);
  };
  for (int i = 0; i < 6; ++i) one_second(1500);
  one_second(10'000);
  one_second(10'000);
  EXPECT_EQ(client.goaway, "");
  one_second(10'000);
  EXPECT_THAT(client.goaway, HasSubstr("ENHANCE_YOUR_CALM too_many_resets"));
  EXPECT_FALSE(client.IsServed(id));
  client.Send(Data(1, Message("goes on")));
  EXPECT_EQ(client.streams[1].body, Message("goes on"));
}

TEST(Bounds, AClientThatDoesNotReadIsPausedAndThenDisconnected) {
  SteppedPort port;
  Client deaf(&port);
  deaf.reads = false;
  int id = 1;
  while (id < 10'000 && deaf.Send(EchoRequest(id, std::string(10'000, 'x')))) id += 2;
  EXPECT_LT(port.http2().tracker().bytes(), size_t{1} << 20);
  EXPECT_TRUE(Client(&port).IsServed(1));
  deaf.Wait(60s);
  EXPECT_EQ(port.refused(Rejections::kTime), 1u);
  EXPECT_EQ(port.http2().tracker().bytes(), 0u);
}

TEST(Bounds, AFullConnectionReportsWhetherACallWasExecuted) {
  constexpr size_t kLimit = 10 * SteppedPort::kLargeBytes;
  SteppedPort port({.max_connection_bytes = kLimit});
  Client greedy(&port, ClientPreface(100));
  for (int id = 1; id < 100; id += 2)
    greedy.Send(EchoRequest(id, "", {{"large", ""}, {"hold", ""}}));
  greedy.Send(EchoRequest(101, "small", {{"hold", ""}}));
  greedy.Release();
  EXPECT_THAT(greedy.streams[99].status(), StartsWith("14 too many bytes"));
  EXPECT_EQ(greedy.streams[101].status(), "0 ");
  for (int id = 103; id < 120; id += 2) greedy.Send(EchoRequest(id, "", {{"large", ""}}));
  const int begun = port.seen.begun;
  greedy.Send(EchoRequest(121, ""));
  EXPECT_EQ(greedy.streams[121].status(), "8 etcdserver: too many requests");
  EXPECT_EQ(port.seen.begun, begun);
  EXPECT_LT(port.http2().tracker().bytes(), kLimit + 2 * SteppedPort::kLargeBytes);
  EXPECT_TRUE(Client(&port).IsServed(1));
  greedy.Send(WindowUpdate(1, 1 << 30) + WindowUpdate(3, 1 << 30));
  EXPECT_TRUE(greedy.IsServed(123));
}

TEST(Bounds, OneLargeResponseBlocksNoOtherCall) {
  SteppedPort port({.max_connection_bytes = SteppedPort::kLargeBytes / 2});
  Client client(&port, ClientPreface(100) + EchoRequest(1, "", {{"large", ""}}));
  EXPECT_TRUE(client.IsServed(3));
}

TEST(Bounds, ASharedEventIsChargedOnceForAllItsStreams) {
  SteppedPort port;
  Client slow(&port, ClientPreface(SteppedPort::kLargeBytes - 1));
  for (int id = 1; id < 20; id += 2) slow.Send(Call(id, "Chat", {{"large", ""}}));
  for (int id = 1; id < 20; id += 2) {
    slow.Wait(1s);
    EXPECT_EQ(port.http2().tracker().bytes() / SteppedPort::kLargeBytes, 1u);
    slow.Send(WindowUpdate(id, 100));
  }
  EXPECT_LT(port.http2().tracker().bytes(), SteppedPort::kLargeBytes);
}

TEST(Bounds, ARequestIsChargedByItsParsedSize) {
  SteppedPort port;
  std::string empty_fields;
  for (int i = 0; i < 10'000; ++i) empty_fields += {'\x12', '\0'};
  Client client(&port, ClientPreface() + Call(1, "Say", {{"hold", ""}}));
  client.Send(Data(1, MessagePrefix(empty_fields.size()) + empty_fields));
  EXPECT_GT(port.http2().tracker().bytes(), 10 * empty_fields.size());
}

TEST(Bounds, AnEvictedConnectionStillGetsItsLastResponse) {
  SteppedPort port;
  // One of these sizes is just larger than what the kernel's socket buffer accepts.
  for (size_t bytes = 100'000; bytes < 500'000; bytes += 20'000) {
    Client slow(&port);
    slow.reads = false;
    slow.Send(EchoRequest(1, std::string(bytes, 'v')));
    port.http2().tracker().CloseIdlest();
    slow.Wait(10s);
    slow.reads = true;
    slow.Wait({});
    EXPECT_EQ(slow.streams[1].status(), "0 ") << bytes;
  }
}

TEST(Bounds, OverTheTotalLimitTheLargestConnectionsAreClosed) {
  constexpr size_t kLimit = 1'000'000;
  SteppedPort port({.max_bytes = kLimit});
  Client modest(&port, ClientPreface() + Call(1, "Chat"));
  std::deque<Client> hoarders;
  for (int i = 0; i < 30; ++i) {
    hoarders.emplace_back(&port,
                          ClientPreface() + Call(1, "Say") +
                              Data(1, MessagePrefix(kLimit) + std::string(200'000, 'x'), false));
    port.Run(100ms);
    EXPECT_LE(port.http2().tracker().bytes(), kLimit);
  }
  int shed = 0;
  for (Client& hoarder : hoarders) {
    hoarder.Wait({});
    shed += hoarder.goaway == "1 ENHANCE_YOUR_CALM too_many_bytes" ? 1 : 0;
  }
  EXPECT_GE(shed, 25);
  EXPECT_TRUE(modest.IsServed(3));
}

TEST(Bounds, TheAddressWithTheMostBytesLosesItsConnectionsFirst) {
  ConnectionTracker tracker(1000, 1000);
  std::vector<std::string> shed;
  std::deque<ConnectionTracker::Account> accounts;
  std::deque<ConnectionTracker::Charge> charges;
  const auto hold = [&](const char* host, size_t bytes) {
    accounts.emplace_back(&tracker, RemoteAddress{host}, "",
                          [&shed, host](auto) { shed.emplace_back(host); });
    charges.emplace_back(&accounts.back()).Set(bytes);
  };
  hold("honest", 310);
  for (int i = 0; i < 7; ++i) hold("flooder", 100);
  tracker.ShedIfOver(ConnectionTracker::Clock::now());
  EXPECT_THAT(shed, ElementsAre("flooder", "flooder", "flooder"));
}

TEST(Bounds, TheIdlestIsEvictedAndAQuietWatchIsNotIdle) {
  SteppedPort port;
  Client watcher(&port, ClientPreface() + Call(1, "Chat"));
  Client used(&port);
  port.Run(1s);
  Client unused(&port);
  ConnectionTracker& tracker = port.http2().tracker();
  EXPECT_TRUE(tracker.idle_since().has_value());
  port.Run(1s);
  EXPECT_TRUE(used.IsServed(1));
  for (Client* next : {&unused, &used}) {
    EXPECT_TRUE(tracker.CloseIdlest());
    next->Wait({});
    EXPECT_THAT(next->goaway, HasSubstr("NO_ERROR too_many_connections"));
  }
  EXPECT_FALSE(tracker.CloseIdlest());
}

TEST(Bounds, HttpRequestsCountUntilTheirHandlerIsDoneAndAProbePasses) {
  SteppedPort port({.max_connection_http_requests = 2, .max_http_requests = 3});
  const auto post = [](int id) { return Head(id, "POST", "/hold") + Data(id, ""); };
  Client first(&port, ClientPreface() + post(1) + Cancel(1) + post(3) + post(5));
  Client second(&port, ClientPreface() + post(1) + post(3));
  EXPECT_EQ(port.seen.held.size(), 3u);
  EXPECT_EQ(first.streams[5].fields[":status"], "503");
  EXPECT_EQ(second.streams[3].fields[":status"], "503");
  EXPECT_EQ(Client(&port, ClientPreface() + Head(1, "GET", "/")).streams[1].fields[":status"],
            "200");
  first.Release();
  first.Send(post(7) + post(9));
  EXPECT_EQ(port.seen.held.size(), 2u);
}

TEST(Bounds, ChoresLetOtherWorkPassAndAreAllDone) {
  const std::shared_ptr<EventLoop> loop = EventLoop::Stepped(nullptr);
  std::string order;
  for (const char chore : {'1', '2', '3'}) loop->AddChore([&order, chore] { order += chore; });
  loop->Turn();
  loop->Post([&order] { order += 'p'; });
  while (loop->Turn()) {
  }
  EXPECT_EQ(order, "1p23");
}

}  // namespace
}  // namespace holdfast::server::frames
