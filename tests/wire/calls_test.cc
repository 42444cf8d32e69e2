// Tests the behavior that clients rely on, frame by frame (Wire W1, W3, W5, W6).
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <zlib.h>

#include <string>
#include <utility>
#include <vector>

#include "tests/wire/frame_client.h"

namespace holdfast::server::frames {
namespace {

using namespace std::chrono_literals;
using ::testing::HasSubstr;
using ::testing::StartsWith;

std::string CompressedMessage(const std::string& value) {
  const std::string plain = Message(value).substr(kMessagePrefixBytes);
  uLongf length = compressBound(plain.size());
  std::string compressed(length, '\0');
  CHECK(compress(reinterpret_cast<Bytef*>(compressed.data()), &length,
                 reinterpret_cast<const Bytef*>(plain.data()), plain.size()) == Z_OK);
  return '\1' + Number(length) + compressed.substr(0, length);
}

class Calls : public testing::Test {
 protected:
  SteppedPort port_;
  Client client_{&port_};
  ReceivedFrames::Stream& first_ = client_.streams[1];
};

TEST_F(Calls, ARequestSentByteByByteGetsHeadersMessageAndTrailers) {
  for (const char byte : EchoRequest(1, "hello", {{"x-bin", "AP8="}})) client_.Send({&byte, 1});
  EXPECT_EQ(first_.fields[":status"], "200");
  EXPECT_EQ(first_.body, Message("hello"));
  EXPECT_EQ(first_.status(), "0 ");
  EXPECT_EQ(first_.fields["x-bin"], "AP8");
  EXPECT_EQ(first_.heads, 2);
  EXPECT_TRUE(first_.ended);
  EXPECT_EQ(first_.reset, std::nullopt);
  EXPECT_EQ(port_.seen.done, 1);
  EXPECT_EQ(port_.seen.cancelled, 0);
  const CallCounts& counts = port_.calls;
  for (const auto* one : {&counts.started, &counts.received, &counts.sent, &counts.handled[0]}) {
    EXPECT_EQ(one->value(), 1u);
  }
}

TEST_F(Calls, AnErrorIsTrailersOnlyAndItsMessageIsEscaped) {
  client_.Send(EchoRequest(1, " 100%\r\ngrpc-status: 0 ü ", {{"fail", ""}}));
  EXPECT_EQ(first_.status(), "5 %20100%25%0D%0Agrpc-status: 0 %C3%BC%20");
  EXPECT_EQ(first_.heads, 1);
  client_.Send(EchoRequest(3, std::string(100'000, '\n'), {{"fail", ""}}));
  EXPECT_THAT(client_.streams[3].status(), StartsWith("5 %0A"));
}

TEST_F(Calls, AnInvalidRequestReachesNoService) {
  struct Case {
    HttpHeaders metadata;
    std::string body, status;
  };
  const std::string good = Message("hello");
  const HttpHeaders compressed = {{"grpc-encoding", "deflate"}};
  const std::vector<Case> cases = {
      {{}, "", "13 grpc: the request ends before"},
      {{}, good.substr(0, 8), "13 grpc: the request ends before"},
      {{}, good + "x", "13 grpc: the request goes on"},
      {{}, good + good, "13 grpc: the request goes on"},
      {{}, MessagePrefix(1) + "\xff", "13 grpc: error unmarshalling"},
      {{}, MessagePrefix(UINT32_MAX), "8 Received message larger than max (4294967295 vs."},
      {{}, CompressedMessage("hello"), "13 grpc: the compressed flag"},
      {compressed, '\1' + good.substr(1), "13 grpc: failed to decompress"},
      {compressed, CompressedMessage(std::string(8 << 20, 'x')),
       "8 Received message larger than max after"},
      {{{"grpc-encoding", "snappy"}}, good, "12 grpc: Decompressor is not installed"},
      {{{"grpc-timeout", "1d"}}, good, "13 malformed grpc-timeout"},
      {{{"x-bin", "?"}}, good, "13 malformed binary metadata"},
      {HttpHeaders(200, {"a", "b"}), good, "8 holdfast: the metadata has more than"},
  };
  int id = 1;
  for (const Case& one : cases) {
    client_.Send(Call(id, "Say", one.metadata) + Data(id, one.body));
    EXPECT_THAT(client_.streams[id].status(), StartsWith(one.status));
    id += 2;
  }
  client_.Send(EchoRequest(101, "hello", {{"content-length", "99"}}) + Call(103, "Nothing"));
  EXPECT_EQ(client_.streams[101].reset, NGHTTP2_PROTOCOL_ERROR);
  EXPECT_EQ(client_.streams[103].status(), "12 unknown method /t/Nothing");
  EXPECT_EQ(client_.streams[103].reset, NGHTTP2_NO_ERROR);
  EXPECT_EQ(port_.seen.begun, 0);
  client_.Send(Call(105, "Say", compressed) + Data(105, CompressedMessage("hello")));
  EXPECT_EQ(client_.streams[105].body, good);
}

TEST_F(Calls, AMalformedRequestIsReset) {
  std::vector<std::string> requests = {
      Fields(1, {{":method", "GET"}, {":scheme", "http"}}, true),
      Head(1, "GET", ""),
      Head(1, "GET", "//a\r\nb"),
      Head(1, "G T", "/"),
      Head(1, "GET", "/", {{":path", "/"}}),
      Head(1, "GET", "/", {{":status", "200"}}),
      Call(1, "Say") + Fields(1, {{"a", "b"}}, false),
      Call(1, "Say") + Fields(1, {{":path", "/"}}, true),
      EchoRequest(1, "", {{"content-length", "5"}, {"content-length", "5"}})};
  for (const auto& field : HttpHeaders{{":path", "/late"},
                                       {"", "x"},
                                       {"a b", "x"},
                                       {"a", "x\ny"},
                                       {"te", "gzip"},
                                       {"connection", "close"},
                                       {"content-length", "4"},
                                       {"content-length", "5x"}}) {
    requests.push_back(EchoRequest(1, "", {field}));
  }
  for (const std::string& request : requests) {
    EXPECT_EQ(Client(&port_, ClientPreface() + request).streams[1].reset, NGHTTP2_PROTOCOL_ERROR)
        << base::Printable(request, 200);
  }
  EXPECT_EQ(port_.seen.begun, 0);
}

TEST_F(Calls, GrpcTakesAnyAuthority) {
  for (const char* authority : {"http://127.0.0.1:2379", "#initially=[a:1;b:2]", ""}) {
    const std::string head = Fields(1,
                                    {{":method", "POST"},
                                     {":scheme", "http"},
                                     {":path", "/t/Say"},
                                     {":authority", authority},
                                     {"content-type", "application/grpc"}},
                                    false);
    EXPECT_EQ(Client(&port_, ClientPreface() + head + Data(1, Message(""))).streams[1].status(),
              "0 ");
  }
}

TEST_F(Calls, AMessageMayBeLargerThanTheWindow) {
  const std::string message = Message(std::string(2'000'000, 'v'));
  for (const auto& [id, method] : {std::pair{1, "Say"}, {3, "Chat"}}) {
    client_.Send(Call(id, method) + Data(id, message));
    EXPECT_TRUE(client_.streams[id].body == message);
    EXPECT_EQ(client_.streams[id].status(), "0 ");
  }
}

TEST_F(Calls, TheWindowOpensAsTheServiceReads) {
  std::string messages;
  for (int i = 0; i < 1000; ++i) messages += Message(std::to_string(i) + std::string(1000, '.'));
  client_.Send(Call(1, "Chat", {{"hold", ""}}) + Data(1, messages, false));
  EXPECT_EQ(first_.window, 0u);
  EXPECT_TRUE(client_.IsServed(3));
  client_.Release();
  EXPECT_GE(first_.window, messages.size() / 2);
  EXPECT_TRUE(first_.body == messages);
  client_.Send(Data(1, MessagePrefix(7) + "half"));
  EXPECT_THAT(first_.status(), StartsWith("13 grpc: the request ends before"));
}

TEST_F(Calls, ASlowReaderHoldsItsWriterBackAndLosesNothing) {
  Client slow(&port_, ClientPreface(100));
  const std::string message = Message(std::string(1000, 'e'));
  slow.Send(Call(1, "Flood") + Data(1, message));
  slow.Wait(1h);
  EXPECT_LT(port_.seen.written, 20);
  EXPECT_TRUE(slow.IsServed(3));
  slow.Send(WindowUpdate(1, 1 << 30));
  EXPECT_EQ(slow.streams[1].body.size(), 1000 * message.size());
  EXPECT_EQ(slow.streams[1].status(), "0 ");
}

TEST_F(Calls, ALongResponseDoesNotBlockALaterOne) {
  // Omits the WINDOW_UPDATE, so the connection keeps its initial window of 64 KiB.
  const std::string preface = ClientPreface();
  Client narrow(&port_, preface.substr(0, preface.size() - WindowUpdate(0, 1).size()));
  narrow.Send(EchoRequest(1, std::string(1'000'000, 'v')));
  EXPECT_FALSE(narrow.IsServed(3));
  narrow.Send(WindowUpdate(0, 3 * kFrameBytesMax));
  EXPECT_EQ(narrow.streams[3].status(), "0 ");
}

TEST_F(Calls, AnAbortedCallLivesUntilItsServiceFinishes) {
  const HttpHeaders hold = {{"hold", ""}};
  client_.Send(EchoRequest(1, "", hold) + Cancel(1) +
               EchoRequest(3, "", {{"hold", ""}, {"grpc-timeout", "5S"}}));
  client_.Wait(4900ms);
  EXPECT_EQ(port_.seen.cancelled, 1);
  client_.Wait(100ms);
  EXPECT_EQ(client_.streams[3].status(), "4 context deadline exceeded");
  client_.Send(Call(5, "Chat", hold));
  port_.seen.cancel_last();
  client_.Send(EchoRequest(7, "", hold));
  EXPECT_EQ(client_.streams[5].reset, NGHTTP2_CANCEL);
  client_.Disconnect();
  EXPECT_EQ(port_.seen.cancelled, 4);
  EXPECT_EQ(port_.seen.done, 0);
  EXPECT_GE(port_.http2().tracker().bytes(), 4 * Http2Stream::kOverheadBytes);
  port_.Release();
  EXPECT_EQ(port_.seen.done, 4);
}

// This lets a service release a lock that the call has acquired.
TEST_F(Calls, AResponseThatWasNeverSentCountsAsCancelled) {
  Client deaf(&port_, ClientPreface(0));
  deaf.Send(EchoRequest(1, "won"));
  EXPECT_EQ(port_.seen.done, 0);
  deaf.Wait(60s);
  EXPECT_EQ(deaf.streams[1].reset, NGHTTP2_CANCEL);
  EXPECT_EQ(port_.seen.cancelled, 1);
}

TEST_F(Calls, AStopFinishesOpenCallsAndRunsNoneAfterTheFinalGoAway) {
  client_.Send(EchoRequest(1, "old", {{"hold", ""}}));
  port_.http2().Drain();
  client_.Wait({});
  EXPECT_EQ(client_.goaway, "2147483647 NO_ERROR ");
  EXPECT_EQ(client_.pings, 1);
  client_.Send(EchoRequest(3, "on its way") + Ping(NGHTTP2_FLAG_ACK) + EchoRequest(5, "too late"));
  EXPECT_EQ(client_.goaway, "3 NO_ERROR server_stops");
  EXPECT_EQ(client_.streams[3].status(), "0 ");
  EXPECT_EQ(port_.seen.begun, 2);
  EXPECT_FALSE(client_.closed);
  client_.Release();
  EXPECT_EQ(first_.body, Message("old"));
  EXPECT_TRUE(client_.closed);
}

TEST_F(Calls, AStopDoesNotWaitForAClientThatSaysNothing) {
  port_.http2().Drain();
  for (int i = 0; i < 4; ++i) client_.Wait(100ms);
  EXPECT_TRUE(port_.http2().AwaitAllClosed({}));
}

TEST_F(Calls, PingsAreAnsweredUntilTheyAreTooMany) {
  for (int i = 0; i < 10; ++i) {
    client_.Wait(5s);
    client_.Send(Ping());
  }
  // Some clients ping like this to measure the network.
  for (int id = 1; id < 20; id += 2) client_.Send(Ping() + EchoRequest(id, ""));
  client_.Send(Ping() + Ping() + Ping());
  EXPECT_EQ(client_.pings, 23);
  client_.Send(Ping());
  EXPECT_EQ(client_.goaway, "19 ENHANCE_YOUR_CALM too_many_pings");
  EXPECT_TRUE(client_.closed);
}

TEST_F(Calls, AConnectionWorksAfterItHasHibernated) {
  EXPECT_TRUE(client_.IsServed(1));
  client_.Wait(1min);
  client_.Send(Call(3, "Chat"));
  client_.Wait(1min);
  client_.Send(Data(3, Message("still")));
  EXPECT_EQ(client_.streams[3].body, Message("still"));
}

TEST_F(Calls, PlainHttpRequestsAreServedAsInHttp1) {
  auto& streams = client_.streams;
  client_.Send(Head(1, "POST", "/a%20b?c", {{"expect", "100-continue"}}));
  EXPECT_EQ(first_.fields[":status"], "100");
  client_.Send(Data(1, "body") + Head(3, "HEAD", "/a") + Head(5, "GET", "//a") +
               Head(7, "OPTIONS", "*") + Head(9, "GET", "/", {{"host", "y"}}) +
               Head(11, "POST", "/") + Data(11, std::string(3 << 20, 'x')));
  EXPECT_EQ(first_.body, "POST http://x/a b [body]");
  EXPECT_EQ(streams[3].fields["content-length"], "18");
  EXPECT_EQ(streams[3].body, "");
  EXPECT_EQ(streams[5].fields["location"], "/a");
  EXPECT_THAT(streams[7].body, HasSubstr("OPTIONS"));
  EXPECT_EQ(streams[9].fields[":status"], "400");
  EXPECT_EQ(streams[11].fields[":status"], "413");
}

TEST_F(Calls, HttpIsStreamedBothWaysAndACancellationIsReported) {
  Client slow(&port_, ClientPreface(0));
  const std::string body(3 << 20, 'x');
  slow.Send(Head(1, "POST", "/chat") + Data(1, body, false));
  EXPECT_EQ(port_.seen.written, 0);
  slow.Send(WindowUpdate(1, 1 << 30));
  EXPECT_EQ(port_.seen.written, 1) << "on_drained";
  slow.Send(Data(1, "end"));
  EXPECT_TRUE(slow.streams[1].body == body + "end");
  EXPECT_TRUE(slow.streams[1].ended);
  client_.Send(Head(1, "GET", "/hold") + Cancel(1));
  EXPECT_EQ(port_.seen.cancelled, 1);
}

TEST_F(Calls, APortServesOnlyWhatItIsFor) {
  Client grpc(&port_, ClientPreface(), PortKind::kGrpc);
  grpc.Send(Head(1, "GET", "/"));
  EXPECT_EQ(grpc.streams[1].fields[":status"], "404");
  EXPECT_TRUE(grpc.IsServed(3));
  EXPECT_FALSE(Client(&port_, ClientPreface(), PortKind::kHttp).IsServed(1));
}

TEST(GrpcTimeout, HasEightDigitsAndAUnit) {
  EXPECT_EQ(ParseGrpcTimeout("7n"), 7ns);
  EXPECT_EQ(ParseGrpcTimeout("99999999u"), 99'999'999us);
  EXPECT_EQ(ParseGrpcTimeout("2M"), 2min);
  EXPECT_EQ(ParseGrpcTimeout("99999999H"), std::chrono::years(100));
  for (const char* bad : {"", "S", "1", "-1S", "1 S", "1s", "123456789S"}) {
    EXPECT_EQ(ParseGrpcTimeout(bad), std::nullopt) << bad;
  }
}

}  // namespace
}  // namespace holdfast::server::frames
