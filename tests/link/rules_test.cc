// Tests the rules and limits of one peer connection (docs/internals/peers.md), in virtual time.
#include "absl/strings/escaping.h"
#include "tests/link/peer_connection_fixture.h"
#include "tests/wire/frames.h"
#include "wire/link/connector.h"

namespace holdfast::server {
namespace {

using frames::Number;
using testing::ElementsAre;
using testing::HasSubstr;

enum : uint8_t { kOpen = 1, kData, kWritesDone, kEnd, kCredit, kPing, kPong };

std::string OpenFrame(uint32_t call) {
  return EncodePeerFrame(kOpen, call, Number(1) + "/t/Large");
}

// The connecting end of a connection, with one open call. The test plays the other end.
struct OutgoingEnd : SteppedPeerConnection {
  explicit OutgoingEnd(std::string_view handshake = kHandshakeAccept)
      : SteppedPeerConnection(true) {
    Begin();
    Receive(handshake);
  }
  const PeerCallRef call = connection->Open(kLargeMethod, kNoDeadline);
};

TEST(PeerConnectionBytes, MatchTheReleasedFormat) {
  OutgoingEnd end("");
  end.call->WriteLast("hi");
  EXPECT_EQ(end.TakeSent(), "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" +
                                absl::HexStringToBytes("000006040000000000f48600000001"));
  end.Receive("holdfast links 1\n");
  const auto sent_hex = [&end] { return absl::BytesToHexString(end.TakeSent()); };
  EXPECT_EQ(sent_hex(),
            "00000c010000000153eed31b60df383effffffff2f742f4c61726765"
            "0000070200000001f0ad9670f72036d600000000026869"
            "000004030000000148674bc767236ff000000000");
  end.Run(kTestKeepalive);
  EXPECT_EQ(sent_hex(), "000004060000000048674bc775c3142700000000");
  end.Receive(EncodePeerFrame(kPing, 0, Number(0)));
  EXPECT_EQ(sent_hex(), "000004070000000048674bc781fdc26f00000000");
  const std::string piece = MessagePrefix(1 << 20) + std::string(32'763, 'x');
  for (int i = 0; i < 16; ++i) end.Receive(EncodePeerFrame(kData, 1, piece));
  EXPECT_EQ(sent_hex(), "000004050000000170367502cc176c0e00080000");
  end.call->Cancel(absl::AbortedError("no"));
  EXPECT_EQ(sent_hex(), "0000060400000001b9f9f63ecb091d4c000000016e6f");
  EXPECT_EQ(PeerLimits::kWindowBytes, 4'194'304);
  EXPECT_EQ(PeerLimits::kChunkBytes, 32'768);
}

// Peers N1, N5.
TEST(PeerConnectionBytes, AnUnknownHandshakeIsQuotedAndNoCallIsSent) {
  const std::string away = frames::Frame(NGHTTP2_GOAWAY, 0, 0, Number(0) + Number(7) + "full");
  for (const auto& [handshake, quote] : {std::pair(away, "'full'"), {"SSH-2.0", "'SSH-2.0'"}}) {
    OutgoingEnd end(handshake);
    EXPECT_THAT(Outcome(end.call), HasSubstr(quote));
    EXPECT_FALSE(end.call->sent());
    EXPECT_EQ(end.TakeSent(), kHandshakeOffer);
  }
}

TEST(PeerConnectionBytes, TheProtocolHandshakeTimesOut) {
  OutgoingEnd end("holdfast");
  end.Run(PeerLimits::kProtocolHandshakeTimeout - kSweep);
  EXPECT_EQ(Outcome(end.call), "open");
  end.Run(kSweep);
  EXPECT_THAT(Outcome(end.call), HasSubstr("the handshake timed out"));
}

// Peers N2.
TEST(PeerConnectionBytes, AnyFlippedBitClosesTheConnection) {
  const std::string frame = EncodePeerFrame(kData, 1, MessagePrefix(2) + "hi");
  for (size_t bit = 0; bit < frame.size() * 8; ++bit) {
    OutgoingEnd end;
    std::string damaged = frame;
    damaged[bit / 8] ^= 1 << bit % 8;
    end.Receive(frame + damaged);
    ASSERT_THAT(Outcome(end.call), HasSubstr("damaged")) << bit;
    EXPECT_EQ(end.call->Read(), "hi");
    EXPECT_EQ(end.call->Read(), std::nullopt);
  }
}

TEST(PeerConnectionBytes, AMalformedFrameIsReportedWithItsCause) {
  const std::vector<std::pair<std::string, std::string>> cases = {
      {EncodePeerFrame(kData, 1, std::string(PeerLimits::kChunkBytes + 1, 0)), "too long"},
      {EncodePeerFrame(kCredit, 1, "abc"), "too short"},
      {OpenFrame(3), "not available"},
      {OpenFrame(2) + OpenFrame(2), "not available"},
      {EncodePeerFrame(kData, 1, MessagePrefix(2) + "h") + EncodePeerFrame(kEnd, 1, Number(0)),
       "is truncated"},
      {EncodePeerFrame(kEnd, 1, Number(99) + "two\nlines"), "UNKNOWN: two lines"},
      {EncodePeerFrame(99, 1, "of a later release") + EncodePeerFrame(kEnd, 1, Number(0)), "OK"}};
  for (const auto& [bytes, outcome] : cases) {
    OutgoingEnd end;
    end.Receive(bytes);
    EXPECT_THAT(Outcome(end.call), HasSubstr(outcome));
  }
}

TEST(PeerConnectionBytes, OneByteBeyondTheWindowIsAnError) {
  OutgoingEnd end;
  const size_t size = PeerLimits::kChunkBytes - kMessagePrefixBytes;
  const std::string frame = EncodePeerFrame(kData, 1, MessagePrefix(size) + std::string(size, 'x'));
  for (size_t i = 0; i < PeerLimits::kWindowBytes / PeerLimits::kChunkBytes; ++i)
    end.Receive(frame);
  EXPECT_EQ(Outcome(end.call), "open");
  end.Receive(EncodePeerFrame(kData, 1, "x"));
  EXPECT_THAT(Outcome(end.call), HasSubstr("flow control window"));
}

TEST(PeerConnectionBytes, APeerThatPingsWithoutReadingIsDisconnected) {
  std::string pings;
  while (pings.size() < PeerLimits::kControlBytes / 2)
    pings += EncodePeerFrame(kPing, 0, Number(0));
  OutgoingEnd end;
  end.TakeSent();
  for (int i = 0; i < 6; ++i) {
    end.Receive(pings);
    EXPECT_EQ(end.TakeSent().size(), pings.size());
  }
  for (int i = 0; i < 6; ++i) end.Receive(pings);
  EXPECT_THAT(Outcome(end.call), HasSubstr("does not read"));
}

TEST(PeerConnectionBytes, CallsAreAcceptedUpToTheLimitEvenIfTheirNumbersWrap) {
  OutgoingEnd end;
  for (uint32_t i = 0; i < PeerLimits::kMaxCalls; ++i) end.Receive(OpenFrame(2 * i - 2));
  EXPECT_EQ(end.incoming_calls.size(), PeerLimits::kMaxCalls - 1);
  EXPECT_THAT(end.TakeSent(), HasSubstr("128 calls are open"));
  end.incoming_calls.at(1)->Finish();
  EXPECT_EQ(end.TakeSent(), EncodePeerFrame(kEnd, 0, Number(0)));
}

// Peers N1.
TEST(PeerConnectionBytes, AGrpcServerGetsNoCallAndCountsAsRunning) {
  OutgoingEnd end(frames::Frame(NGHTTP2_SETTINGS, 0, 0));
  EXPECT_THAT(Outcome(end.call), HasSubstr(kOldPeerAdvice));
  EXPECT_TRUE(IsTlsMismatch(end.call->Wait()));
  EXPECT_FALSE(end.call->sent());
}

// Peers N1.
TEST(PeerConnectionBytes, AGrpcClientIsRefused) {
  SteppedPeerConnection end(/*outgoing=*/false);
  end.Begin();
  end.Receive(frames::ClientPreface());
  EXPECT_TRUE(end.closed());
  EXPECT_THAT(Outcome(end.connection->Open(kSmallMethod, kNoDeadline)), HasSubstr(kOldPeerAdvice));
}

class PeerConnectionTls : public PeerConnectionFixture, public PeerConnectionPair {};

// Peers N1.
TEST_F(PeerConnectionTls, NeitherEndAcceptsHttp2) {
  for (const bool outgoing : {false, true}) {
    PeerConnectionPair pair;
    pair.HandshakeTls(initiator_tls_, acceptor_tls_);
    SteppedPeerConnection& end = outgoing ? pair.initiator : pair.acceptor;
    end.Begin();
    (outgoing ? pair.acceptor : pair.initiator)
        .own_socket.Write(outgoing ? frames::Frame(NGHTTP2_SETTINGS, 0, 0)
                                   : frames::ClientPreface());
    pair.RunUntilIdle();
    ASSERT_TRUE(end.closed());
    EXPECT_THAT(Outcome(end.connection->Open(kSmallMethod, kNoDeadline)),
                HasSubstr("speaks HTTP/2"));
  }
}

TEST_F(PeerConnectionTls, ARevokedCertificateClosesTheConnectionOnEitherEnd) {
  Connect(*this, "tls");
  const PeerCallRef call = initiator.connection->Open(kSmallMethod, kNoDeadline);
  const auto revoke = [this](const test::Credentials& port, const test::Credentials& caller) {
    ca_.Revoke({port}, "dialing");
    ca_.Revoke({caller}, "accepting");
    CHECK(initiator_tls_->Reload().ok() && acceptor_tls_->Reload().ok());
    AdvanceTime(kSweep);
  };
  revoke(ca_.Server("third"), ca_.Server("fourth"));
  EXPECT_EQ(Outcome(call), "open");
  revoke(server_, caller_);
  EXPECT_THAT(Outcome(call), HasSubstr("revoked"));
  EXPECT_THAT(Outcome(acceptor.incoming_calls.at(0)), HasSubstr("revoked"));
}

TEST_F(PeerConnectionTls, AFailedWriteReportsTheTlsAlert) {
  Connect(*this, "tls");
  const PeerCallRef call = initiator.connection->Open(kSmallMethod, kNoDeadline);
  RunUntilIdle();
  call->Write("damaged");
  initiator.ForwardTo(acceptor, SIZE_MAX, 100);
  acceptor.Run();
  acceptor.ForwardTo(initiator, SIZE_MAX);
  initiator.test_socket = Socket();
  EXPECT_FALSE(call->Write("too late"));
  EXPECT_THAT(Outcome(call), HasSubstr("bad record mac"));
}

class PeerConnectionRules : public PeerConnectionTls,
                            public testing::WithParamInterface<std::string> {
 protected:
  PeerConnectionRules() { Connect(*this, GetParam()); }

  // Opens a call, and returns the caller's end and the callee's end.
  std::pair<PeerCallRef, PeerCallRef> Call(const PeerMethod& method = kLargeMethod,
                                           absl::Duration timeout = kNoDeadline) {
    const PeerCallRef call = initiator.connection->Open(method, timeout);
    AdvanceTime(kSweep);
    CHECK(acceptor.incoming_calls.size() == 1);
    return {call, std::exchange(acceptor.incoming_calls, {}).front()};
  }

  const std::string window_ = std::string(PeerLimits::kWindowBytes, 'w');
};

// Peers N1, N5.
TEST_P(PeerConnectionRules, CallsWaitForAHandshakeThatArrivesByteByByte) {
  const PeerCallRef dropped = initiator.connection->Open(kSmallMethod, kNoDeadline);
  const PeerCallRef call = initiator.connection->Open(kSmallMethod, kNoDeadline);
  dropped->Write("never");
  dropped->Cancel(absl::AbortedError(""));
  call->WriteLast("question");
  EXPECT_EQ(call->unsent(), kMessagePrefixBytes + 8);
  while (initiator.Run() || acceptor.Run() || initiator.ForwardTo(acceptor, 1) ||
         acceptor.ForwardTo(initiator, 1)) {
  }
  EXPECT_FALSE(dropped->sent());
  EXPECT_TRUE(call->sent());
  EXPECT_EQ(call->protocol(), GetParam());
  ASSERT_EQ(acceptor.incoming_calls.size(), 1);
  EXPECT_EQ(acceptor.incoming_calls[0]->timeout(), kNoDeadline);
  EXPECT_EQ(acceptor.incoming_calls[0]->Read(), "question");
  EXPECT_EQ(acceptor.incoming_calls[0]->Read(), std::nullopt);
}

TEST_P(PeerConnectionRules, ManySmallMessagesInOneReadAreAllDelivered) {
  const auto [caller, callee] = Call();
  const auto received = ListenTo(callee);
  for (int i = 0; i < 50; ++i) caller->Write("");
  RunUntilIdle();
  EXPECT_EQ(received->messages.size(), 50);
}

// Peers N3.
TEST_P(PeerConnectionRules, AHeartbeatOvertakesASnapshot) {
  const PeerCallRef snapshot = Call().first;
  const auto [stream, callee] = Call();
  const auto received = ListenTo(callee);
  snapshot->Write(window_);
  stream->Write("heartbeat");
  while (received->messages.empty()) ASSERT_TRUE(Step());
  EXPECT_GT(snapshot->unsent(), window_.size() - 16 * PeerLimits::kChunkBytes);
}

TEST_P(PeerConnectionRules, ASlowReaderBlocksOnlyItsOwnCall) {
  const auto [slow, reader] = Call();
  const std::string chunk(4096 - kMessagePrefixBytes, 'c');
  const size_t count = 2 * window_.size() / 4096;
  for (size_t i = 0; i < count; ++i) slow->Write(chunk);
  const auto [quick, callee] = Call();
  const auto received = ListenTo(callee);
  quick->Write(window_ + window_);
  RunUntilIdle();
  EXPECT_EQ(received->messages.size(), 1);
  ASSERT_EQ(slow->unsent(), window_.size());
  for (size_t i = 0; i < count / 4; ++i) ASSERT_EQ(reader->Read(), chunk);
  RunUntilIdle();
  EXPECT_EQ(slow->unsent(), window_.size() / 2);
}

// Peers N4.
TEST_P(PeerConnectionRules, PingsKeepAQuietConnectionAndCloseADeadOne) {
  const auto [caller, callee] = Call();
  caller->Write("one");
  AdvanceTime(2 * PeerLimits::kIncomingIdleTimeout);
  for (SteppedPeerConnection* end : {&initiator, &acceptor}) {
    end->Run(std::chrono::hours(1));  // After a long pause, a process pings before it gives up.
    EXPECT_FALSE(end->closed());
    end->Run(kTestKeepalive);
  }
  EXPECT_THAT(Outcome(caller), HasSubstr("no answer to a ping"));
  EXPECT_THAT(Outcome(callee), HasSubstr("no answer to a ping"));
}

TEST_P(PeerConnectionRules, ADeadlineEndsTheCallAndTheInitiatorClosesWhenIdle) {
  const auto [caller, callee] = Call(kSmallMethod, absl::Seconds(5));
  AdvanceTime(std::chrono::seconds(5) - kSweep);
  EXPECT_EQ(Outcome(caller), "open");
  AdvanceTime(kSweep);
  EXPECT_EQ(Outcome(caller), "DEADLINE_EXCEEDED: no answer within 5s");
  EXPECT_THAT(Outcome(callee), HasSubstr("CANCELLED"));
  AdvanceTime(PeerLimits::kOutgoingIdleTimeout - kSweep);
  EXPECT_FALSE(initiator.closed());
  AdvanceTime(kSweep);
  EXPECT_TRUE(initiator.closed() && acceptor.closed());
}

TEST_P(PeerConnectionRules, ACallWithoutAFirstMessageIsCancelled) {
  const auto [caller, callee] = Call(kSmallMethod, absl::InfiniteDuration());
  caller->Write("one");
  const PeerCallRef mute = initiator.connection->Open(kSmallMethod, absl::InfiniteDuration());
  mute->Finish();
  AdvanceTime(PeerLimits::kFirstMessageTimeout + 2 * kSweep);
  EXPECT_THAT(Outcome(mute), HasSubstr("CANCELLED"));
  EXPECT_EQ(Outcome(caller), "open");
}

TEST_P(PeerConnectionRules, TheAcceptorWaitsLongerForACall) {
  for (int i = 0; i <= PeerLimits::kIncomingIdleTimeout / kSweep; ++i) {
    RunUntilIdle();
    ASSERT_FALSE(acceptor.closed());
    acceptor.Run(kSweep);
  }
  EXPECT_TRUE(acceptor.closed());
}

TEST_P(PeerConnectionRules, AnUnreadResponseIsCountedAndKeepsTheConnectionOpen) {
  const auto [caller, callee] = Call();
  callee->Write("first");
  callee->WriteLast(window_ + window_);
  AdvanceTime(2 * PeerLimits::kIncomingIdleTimeout);
  EXPECT_GE(acceptor.common.unidentified_bytes, window_.size());
  const auto received = ListenTo(caller);
  RunUntilIdle();
  EXPECT_EQ(Outcome(caller), "OK");
  EXPECT_EQ(received->messages.size(), 2);
}

TEST_P(PeerConnectionRules, AMessageThatIsTooLongFailsItsCallAlsoBehindAnUnreadOne) {
  for (const size_t over : {1, 0}) {
    const auto [caller, callee] = Call(kSmallMethod);
    callee->Write("first");
    callee->WriteLast(std::string(kSmallMethod.message_bytes_max + over, 'x'));
    RunUntilIdle();
    EXPECT_THAT(Outcome(caller), HasSubstr(over > 0 ? "RESOURCE_EXHAUSTED" : "OK"));
  }
}

TEST_P(PeerConnectionRules, ACallOverTheLimitIsNotSentAndEndedCallsFreeTheirSlots) {
  for (size_t i = 1; i < PeerLimits::kMaxCalls; ++i) Call();
  const PeerCallRef unknown = initiator.connection->Open({"/t/Other", 1}, kNoDeadline);
  unknown->Write("x");
  RunUntilIdle();
  EXPECT_EQ(Outcome(unknown), "UNIMPLEMENTED: this is a peer port, which does not serve /t/Other");
  Call().first->Cancel(absl::AbortedError(""));
  Call().second->Cancel(absl::AbortedError(""));
  RunUntilIdle();
  const auto [last, callee] = Call();
  const PeerCallRef extra = initiator.connection->Open(kSmallMethod, kNoDeadline);
  EXPECT_THAT(Outcome(extra), HasSubstr("128 calls are open"));
  EXPECT_FALSE(extra->sent());
  const auto received = ListenTo(last);
  callee->WriteLast("answer");
  RunUntilIdle();
  EXPECT_THAT(received->messages, ElementsAre("answer"));
}

// Peers N6.
TEST_P(PeerConnectionRules, TheUnidentifiedBudgetExemptsSmallConnectionsAndMembers) {
  // As if other connections had used up the whole budget.
  const size_t& all = acceptor.common.unidentified_bytes = PeerLimits::kUnidentifiedBytes;
  const PeerCallRef caller = Call().first;
  caller->Write(std::string(PeerLimits::kSmallBytes - 100, 'x'));
  const PeerCallRef stream = Call().second;
  EXPECT_GT(all, PeerLimits::kUnidentifiedBytes);
  stream->IdentifyMember(NodeId(7));
  caller->Write(std::string(100, 'x'));
  RunUntilIdle();
  EXPECT_FALSE(acceptor.closed());
  stream->Finish();
  AdvanceTime(kSweep);
  EXPECT_TRUE(acceptor.closed());
  EXPECT_EQ(all, PeerLimits::kUnidentifiedBytes);
}

INSTANTIATE_TEST_SUITE_P(, PeerConnectionRules, testing::Values("frames", "tls"), NameOfProtocol);

}  // namespace
}  // namespace holdfast::server
