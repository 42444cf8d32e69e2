// Tests the rules and limits of one peer connection (docs/internals/peers.md), in virtual time.
#include "absl/strings/escaping.h"
#include "tests/link/peer_connection_fixture.h"
#include "tests/wire/frames.h"

namespace holdfast::server {
namespace {

using frames::Number;
using testing::ElementsAre;
using testing::HasSubstr;

enum : uint8_t { kOpen = 1, kData, kWritesDone, kEnd, kCredit, kPing, kPong };

std::string OpenFrame(uint32_t call) { return LinkFrame(kOpen, call, Number(1) + "/t/Large"); }

// The connecting end of a connection, with one open call. The test plays the other end.
struct Dialed : SteppedLink {
  explicit Dialed(std::string_view greeting = kLinkWelcome) : SteppedLink(true) {
    Begin();
    Tell(greeting);
  }
  const LinkCallRef call = link->Open(kLargeMethod, kNoDeadline);
};

TEST(LinkBytes, StayAsTheyWereReleased) {
  Dialed end("");
  end.call->WriteLast("hi");
  EXPECT_EQ(end.Said(), "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" +
                            absl::HexStringToBytes("000006040000000000f48600000001"));
  end.Tell("holdfast links 1\n");
  const auto said = [&end] { return absl::BytesToHexString(end.Said()); };
  EXPECT_EQ(said(),
            "00000c010000000153eed31b60df383effffffff2f742f4c61726765"
            "0000070200000001f0ad9670f72036d600000000026869"
            "000004030000000148674bc767236ff000000000");
  end.Run(kTestKeepalive);
  EXPECT_EQ(said(), "000004060000000048674bc775c3142700000000");
  end.Tell(LinkFrame(kPing, 0, Number(0)));
  EXPECT_EQ(said(), "000004070000000048674bc781fdc26f00000000");
  const std::string piece = MessagePrefix(1 << 20) + std::string(32'763, 'x');
  for (int i = 0; i < 16; ++i) end.Tell(LinkFrame(kData, 1, piece));
  EXPECT_EQ(said(), "000004050000000170367502cc176c0e00080000");
  end.call->Cancel(absl::AbortedError("no"));
  EXPECT_EQ(said(), "0000060400000001b9f9f63ecb091d4c000000016e6f");
  EXPECT_EQ(LinkLimits::kWindowBytes, 4'194'304);
  EXPECT_EQ(LinkLimits::kPieceBytes, 32'768);
}

// Peers N1, N5.
TEST(LinkBytes, AStrangeGreetingIsQuotedAndNothingIsSent) {
  const std::string away = frames::Frame(NGHTTP2_GOAWAY, 0, 0, Number(0) + Number(7) + "full");
  for (const auto& [greeting, quote] : {std::pair(away, "'full'"), {"SSH-2.0", "'SSH-2.0'"}}) {
    Dialed end(greeting);
    EXPECT_THAT(Outcome(end.call), HasSubstr(quote));
    EXPECT_FALSE(end.call->sent());
    EXPECT_EQ(end.Said(), kLinkOffer);
  }
}

TEST(LinkBytes, AGreetingHasItsTime) {
  Dialed end("holdfast");
  end.Run(LinkLimits::kGreeting - kSweep);
  EXPECT_EQ(Outcome(end.call), "open");
  end.Run(kSweep);
  EXPECT_THAT(Outcome(end.call), HasSubstr("the handshake timed out"));
}

// Peers N2.
TEST(LinkBytes, AnyFlippedBitEndsTheLinkAtOnce) {
  const std::string frame = LinkFrame(kData, 1, MessagePrefix(2) + "hi");
  for (size_t bit = 0; bit < frame.size() * 8; ++bit) {
    Dialed end;
    std::string damaged = frame;
    damaged[bit / 8] ^= 1 << bit % 8;
    end.Tell(frame + damaged);
    ASSERT_THAT(Outcome(end.call), HasSubstr("damaged")) << bit;
    EXPECT_EQ(end.call->Read(), "hi");
    EXPECT_EQ(end.call->Read(), std::nullopt);
  }
}

TEST(LinkBytes, WhatBreaksTheFormatIsNamed) {
  const std::vector<std::pair<std::string, std::string>> cases = {
      {LinkFrame(kData, 1, std::string(LinkLimits::kPieceBytes + 1, 0)), "too long"},
      {LinkFrame(kCredit, 1, "abc"), "too short"},
      {OpenFrame(3), "not available"},
      {OpenFrame(2) + OpenFrame(2), "not available"},
      {LinkFrame(kData, 1, MessagePrefix(2) + "h") + LinkFrame(kEnd, 1, Number(0)), "is truncated"},
      {LinkFrame(kEnd, 1, Number(99) + "two\nlines"), "UNKNOWN: two lines"},
      {LinkFrame(99, 1, "of a later release") + LinkFrame(kEnd, 1, Number(0)), "OK"}};
  for (const auto& [bytes, outcome] : cases) {
    Dialed end;
    end.Tell(bytes);
    EXPECT_THAT(Outcome(end.call), HasSubstr(outcome));
  }
}

TEST(LinkBytes, NotOneByteComesBeyondTheWindow) {
  Dialed end;
  const size_t size = LinkLimits::kPieceBytes - kMessagePrefixBytes;
  const std::string frame = LinkFrame(kData, 1, MessagePrefix(size) + std::string(size, 'x'));
  for (size_t i = 0; i < LinkLimits::kWindowBytes / LinkLimits::kPieceBytes; ++i) end.Tell(frame);
  EXPECT_EQ(Outcome(end.call), "open");
  end.Tell(LinkFrame(kData, 1, "x"));
  EXPECT_THAT(Outcome(end.call), HasSubstr("flow control window"));
}

TEST(LinkBytes, WhoAsksHasToRead) {
  std::string pings;
  while (pings.size() < LinkLimits::kControlBytes / 2) pings += LinkFrame(kPing, 0, Number(0));
  Dialed end;
  end.Said();
  for (int i = 0; i < 6; ++i) {
    end.Tell(pings);
    EXPECT_EQ(end.Said().size(), pings.size());
  }
  for (int i = 0; i < 6; ++i) end.Tell(pings);
  EXPECT_THAT(Outcome(end.call), HasSubstr("does not read"));
}

TEST(LinkBytes, CallsAreTakenUpToTheLimitAlsoWhenTheirNumbersWrap) {
  Dialed end;
  for (uint32_t i = 0; i < LinkLimits::kCalls; ++i) end.Tell(OpenFrame(2 * i - 2));
  EXPECT_EQ(end.served.size(), LinkLimits::kCalls - 1);
  EXPECT_THAT(end.Said(), HasSubstr("128 calls are open"));
  end.served.at(1)->Finish();
  EXPECT_EQ(end.Said(), LinkFrame(kEnd, 0, Number(0)));
}

TEST(LinkBytes, TheWaysOfGrpcToEndACall) {
  const auto answer = [](const char* name, const char* value) {
    return frames::Fields(1, {{":status", "200"}, {name, value}}, true);
  };
  const std::vector<std::pair<std::string, std::string>> cases = {
      {answer("grpc-status", "0"), "OK"},
      {answer("grpc-status", "12"), "UNIMPLEMENTED: "},
      {answer("grpc-status", "x"), "UNKNOWN: "},
      {answer("server", "x"), "UNAVAILABLE: the response has no gRPC status"},
      {frames::Cancel(1), "CANCELLED: the call was aborted"},
      {frames::Frame(NGHTTP2_GOAWAY, 0, 0, Number(0) + Number(0)),
       "UNAVAILABLE: the peer accepts no more calls"}};
  for (const auto& [bytes, outcome] : cases) {
    Dialed end(frames::Frame(NGHTTP2_SETTINGS, 0, 0));
    end.Tell(bytes);
    EXPECT_EQ(Outcome(end.call), outcome);
  }
}

class LinkTls : public LinkFixture, public LinkPair {};

// Peers N1.
TEST_F(LinkTls, NeitherEndFallsBackToGrpc) {
  for (const bool dialed : {false, true}) {
    LinkPair pair;
    pair.Secure(dialing_, accepting_);
    SteppedLink& end = dialed ? pair.dialer : pair.acceptor;
    end.Begin();
    (dialed ? pair.acceptor : pair.dialer)
        .near.Write(dialed ? frames::Frame(NGHTTP2_SETTINGS, 0, 0) : frames::Hello());
    pair.Settle();
    ASSERT_TRUE(end.closed());
    EXPECT_THAT(Outcome(end.link->Open(kSmallMethod, kNoDeadline)), HasSubstr("speaks HTTP/2"));
  }
}

TEST_F(LinkTls, ARevocationEndsTheLinkOnEitherEnd) {
  Connect(*this, "tls");
  const LinkCallRef call = dialer.link->Open(kSmallMethod, kNoDeadline);
  const auto revoke = [this](const test::Credentials& port, const test::Credentials& caller) {
    ca_.Revoke({port}, "dialing");
    ca_.Revoke({caller}, "accepting");
    CHECK(dialing_->Reload().ok() && accepting_->Reload().ok());
    Pass(kSweep);
  };
  revoke(ca_.Server("third"), ca_.Server("fourth"));
  EXPECT_EQ(Outcome(call), "open");
  revoke(server_, caller_);
  EXPECT_THAT(Outcome(call), HasSubstr("revoked"));
  EXPECT_THAT(Outcome(acceptor.served.at(0)), HasSubstr("revoked"));
}

TEST_F(LinkTls, AWriteThatFailsFindsTheAlert) {
  Connect(*this, "tls");
  const LinkCallRef call = dialer.link->Open(kSmallMethod, kNoDeadline);
  Settle();
  call->Write("damaged");
  dialer.CarryTo(acceptor, SIZE_MAX, 100);
  acceptor.Run();
  acceptor.CarryTo(dialer, SIZE_MAX);
  dialer.far = Socket();
  EXPECT_FALSE(call->Write("too late"));
  EXPECT_THAT(Outcome(call), HasSubstr("bad record mac"));
}

class LinkRules : public LinkTls, public testing::WithParamInterface<std::string> {
 protected:
  LinkRules() { Connect(*this, GetParam()); }

  // Opens a call, and returns the caller's end and the callee's end.
  std::pair<LinkCallRef, LinkCallRef> Call(const LinkMethod& method = kLargeMethod,
                                           absl::Duration timeout = kNoDeadline) {
    const LinkCallRef call = dialer.link->Open(method, timeout);
    Pass(kSweep);
    CHECK(acceptor.served.size() == 1);
    return {call, std::exchange(acceptor.served, {}).front()};
  }

  const std::string window_ = std::string(LinkLimits::kWindowBytes, 'w');
};

// Peers N1, N5.
TEST_P(LinkRules, CallsWaitForAGreetingThatComesByteByByte) {
  const LinkCallRef dropped = dialer.link->Open(kSmallMethod, kNoDeadline);
  const LinkCallRef call = dialer.link->Open(kSmallMethod, kNoDeadline);
  dropped->Write("never");
  dropped->Cancel(absl::AbortedError(""));
  call->WriteLast("question");
  EXPECT_EQ(call->unsent(), kMessagePrefixBytes + 8);
  while (dialer.Run() || acceptor.Run() || dialer.CarryTo(acceptor, 1) ||
         acceptor.CarryTo(dialer, 1)) {
  }
  EXPECT_FALSE(dropped->sent());
  EXPECT_TRUE(call->sent());
  EXPECT_EQ(call->protocol(), GetParam());
  EXPECT_EQ(acceptor.link->facts().can_call, GetParam() != "grpc");
  ASSERT_EQ(acceptor.served.size(), 1);
  EXPECT_EQ(acceptor.served[0]->timeout(), kNoDeadline);
  EXPECT_EQ(acceptor.served[0]->Read(), "question");
  EXPECT_EQ(acceptor.served[0]->Read(), std::nullopt);
}

TEST_P(LinkRules, ManySmallMessagesThatCameTogetherAreAllTold) {
  const auto [caller, callee] = Call();
  const auto told = ListenTo(callee);
  for (int i = 0; i < 50; ++i) caller->Write("");
  Settle();
  EXPECT_EQ(told->messages.size(), 50);
}

// Peers N3.
TEST_P(LinkRules, AHeartbeatOvertakesASnapshot) {
  const LinkCallRef snapshot = Call().first;
  const auto [stream, callee] = Call();
  const auto told = ListenTo(callee);
  snapshot->Write(window_);
  stream->Write("heartbeat");
  while (told->messages.empty()) ASSERT_TRUE(Step());
  EXPECT_GT(snapshot->unsent(), window_.size() - 16 * LinkLimits::kPieceBytes);
}

TEST_P(LinkRules, WhoDoesNotReadHoldsUpOnlyHisOwnCall) {
  const auto [slow, reader] = Call();
  const std::string chunk(4096 - kMessagePrefixBytes, 'c');
  const size_t count = 2 * window_.size() / 4096;
  for (size_t i = 0; i < count; ++i) slow->Write(chunk);
  const auto [quick, callee] = Call();
  const auto told = ListenTo(callee);
  quick->Write(window_ + window_);
  Settle();
  EXPECT_EQ(told->messages.size(), 1);
  ASSERT_EQ(slow->unsent(), window_.size());
  for (size_t i = 0; i < count / 4; ++i) ASSERT_EQ(reader->Read(), chunk);
  Settle();
  EXPECT_EQ(slow->unsent(), window_.size() / 2);
}

// Peers N4.
TEST_P(LinkRules, PingsKeepAQuietLinkAndEndASilentOne) {
  const auto [caller, callee] = Call();
  caller->Write("one");
  Pass(2 * LinkLimits::kIdleAccepted);
  for (SteppedLink* end : {&dialer, &acceptor}) {
    end->Run(std::chrono::hours(1));  // After a long pause, a process pings before it gives up.
    EXPECT_FALSE(end->closed());
    end->Run(kTestKeepalive);
  }
  EXPECT_THAT(Outcome(caller), HasSubstr("no answer to a ping"));
  EXPECT_THAT(Outcome(callee), HasSubstr("no answer to a ping"));
}

TEST_P(LinkRules, ADeadlineEndsBothEndsAndThenTheDialerClosesTheIdleLink) {
  const auto [caller, callee] = Call(kSmallMethod, absl::Seconds(5));
  Pass(std::chrono::seconds(5) - kSweep);
  EXPECT_EQ(Outcome(caller), "open");
  Pass(kSweep);
  EXPECT_EQ(Outcome(caller), "DEADLINE_EXCEEDED: no answer within 5s");
  EXPECT_THAT(Outcome(callee), HasSubstr("CANCELLED"));
  Pass(LinkLimits::kIdleDialed - kSweep);
  EXPECT_FALSE(dialer.closed());
  Pass(kSweep);
  EXPECT_TRUE(dialer.closed() && acceptor.closed());
}

TEST_P(LinkRules, ACallThatBringsNoMessageIsEnded) {
  const auto [caller, callee] = Call(kSmallMethod, absl::InfiniteDuration());
  caller->Write("one");
  const LinkCallRef mute = dialer.link->Open(kSmallMethod, absl::InfiniteDuration());
  mute->Finish();
  Pass(LinkLimits::kFirstMessage + 2 * kSweep);
  EXPECT_THAT(Outcome(mute), HasSubstr("CANCELLED"));
  EXPECT_EQ(Outcome(caller), "open");
}

TEST_P(LinkRules, TheAcceptorWaitsLongerForACall) {
  for (int i = 0; i <= LinkLimits::kIdleAccepted / kSweep; ++i) {
    Settle();
    ASSERT_FALSE(acceptor.closed());
    acceptor.Run(kSweep);
  }
  EXPECT_TRUE(acceptor.closed());
}

TEST_P(LinkRules, AnAnswerThatWaitsForItsReaderIsCountedAndKeepsTheLink) {
  const auto [caller, callee] = Call();
  callee->Write("first");
  callee->WriteLast(window_ + window_);
  Pass(2 * LinkLimits::kIdleAccepted);
  EXPECT_GE(acceptor.common.strangers_bytes, window_.size());
  const auto told = ListenTo(caller);
  Settle();
  EXPECT_EQ(Outcome(caller), "OK");
  EXPECT_EQ(told->messages.size(), 2);
}

TEST_P(LinkRules, AMessageThatIsTooLongFailsItsCallAlsoBehindAnUnreadOne) {
  for (const size_t over : {1, 0}) {
    const auto [caller, callee] = Call(kSmallMethod);
    callee->Write("first");
    callee->WriteLast(std::string(kSmallMethod.message_bytes_max + over, 'x'));
    Settle();
    EXPECT_THAT(Outcome(caller), HasSubstr(over > 0 ? "RESOURCE_EXHAUSTED" : "OK"));
  }
}

TEST_P(LinkRules, OneCallTooManyIsNotSentAndEveryEndGivesItsPlaceBack) {
  for (size_t i = 1; i < LinkLimits::kCalls; ++i) Call();
  const LinkCallRef unknown = dialer.link->Open({"/t/Other", 1}, kNoDeadline);
  unknown->Write("x");
  Settle();
  EXPECT_EQ(Outcome(unknown), "UNIMPLEMENTED: this is a peer port, which does not serve /t/Other");
  Call().first->Cancel(absl::AbortedError(""));
  Call().second->Cancel(absl::AbortedError(""));
  Settle();
  const auto [last, callee] = Call();
  const LinkCallRef extra = dialer.link->Open(kSmallMethod, kNoDeadline);
  EXPECT_THAT(Outcome(extra), HasSubstr("128 calls are open"));
  EXPECT_FALSE(extra->sent());
  const auto told = ListenTo(last);
  callee->WriteLast("answer");
  Settle();
  EXPECT_THAT(told->messages, ElementsAre("answer"));
}

// Peers N6.
TEST_P(LinkRules, StrangersShareABudgetFromWhichSmallOnesAndMembersAreFree) {
  // As if other connections had used up the whole budget.
  const size_t& all = acceptor.common.strangers_bytes = LinkLimits::kStrangersBytes;
  const LinkCallRef caller = Call().first;
  caller->Write(std::string(LinkLimits::kSmallBytes - 100, 'x'));
  const LinkCallRef stream = Call().second;
  EXPECT_GT(all, LinkLimits::kStrangersBytes);
  stream->Vouch(NodeId(7));
  caller->Write(std::string(100, 'x'));
  Settle();
  EXPECT_FALSE(acceptor.closed());
  stream->Finish();
  Pass(kSweep);
  EXPECT_TRUE(acceptor.closed());
  EXPECT_EQ(all, LinkLimits::kStrangersBytes);
}

INSTANTIATE_TEST_SUITE_P(, LinkRules, testing::Values("frames", "grpc", "tls"), NameOfProtocol);

}  // namespace
}  // namespace holdfast::server
