// Tests how the messenger connects, chooses a connection and evicts connections, and everything
// that needs real threads.
#include "wire/link/messenger.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>

#include <array>
#include <atomic>
#include <thread>

#include "tests/eventually.h"
#include "tests/link/peer_connection_fixture.h"
#include "wire/net/listen_socket.h"

namespace holdfast::server {
namespace {

struct LoopbackPort {
  explicit LoopbackPort(bool tls = false) {
    url.host = "127.0.0.1";
    url.port = 0;
    url.tls = tls;
    sockets = ListenSockets::Open("test", &url).value();
  }
  int fd() const { return sockets.fds().front(); }
  Socket Accept() const {
    int accepted = -1;
    CHECK(Eventually(
        [&] { return (accepted = accept4(fd(), nullptr, nullptr, SOCK_NONBLOCK)) >= 0; }));
    return Socket(accepted);
  }

  Url url;
  ListenSockets sockets;
};

class SteppedMessenger : public PeerConnectionFixture {
 protected:
  void Run(SteadyTime::duration passed = {}) {
    while (loop_->Turn(std::exchange(passed, {}))) {
    }
  }
  void RunUntil(const std::function<bool()>& condition) {
    ASSERT_TRUE(Eventually([&] { return Run(), condition(); }));
  }
  PeerCallRef StartCall(const Url& url) {
    PeerCallRef call = messenger_->CallOnNewConnection(url.ToString(), kSmallMethod);
    loop_->Turn();
    return call;
  }
  void ExpectTimeoutAfter(const PeerCallRef& call, SteadyTime::duration limit, const char* why) {
    Run(limit - kSweep);
    EXPECT_EQ(Outcome(call), "open");
    Run(kSweep);
    EXPECT_THAT(Outcome(call), testing::HasSubstr(why));
    EXPECT_FALSE(call->sent());
  }

  std::shared_ptr<EventLoop> loop_;
  const std::unique_ptr<Messenger> messenger_ =
      Messenger::Start({.tls = initiator_tls_,
                        .start_loop =
                            [this](const char*, std::function<void()> sweep) {
                              return loop_ = EventLoop::Stepped(std::move(sweep));
                            }})
          .value();
};

TEST_F(SteppedMessenger, ConnectingToAnAddressTimesOut) {
  const LoopbackPort port;
  // The first connection fills the listen queue, so the kernel does not respond to the next one.
  ASSERT_EQ(listen(port.fd(), 0), 0);
  StartCall(port.url);
  RunUntil([&] {
    pollfd waiting = {port.fd(), POLLIN, 0};
    return poll(&waiting, 1, 0) == 1;
  });
  ExpectTimeoutAfter(StartCall(port.url), PeerLimits::kConnectTimeout, "no answer in time");
}

TEST_F(SteppedMessenger, ATlsHandshakeTimesOut) {
  const LoopbackPort port(/*tls=*/true);
  const PeerCallRef call = StartCall(port.url);
  Socket silent = port.Accept();
  std::array<char, 1> byte;
  RunUntil([&] { return silent.Read(byte) == 1; });
  ExpectTimeoutAfter(call, PeerLimits::kTlsHandshakeTimeout, "the handshake timed out");
}

TEST_F(SteppedMessenger, ADnsLookupTimesOutAndTheNextCallConnects) {
  Url url;
  url.host = "localhost";
  url.port = 0;
  const ListenSockets sockets = ListenSockets::Open("test", &url).value();
  const PeerCallRef late = StartCall(url);
  // The loop checks timeouts before it handles the DNS response.
  loop_->Turn(PeerLimits::kDnsTimeout);
  EXPECT_EQ(Outcome(late), "UNAVAILABLE: cannot look up localhost in time");
  StartCall(url);
  RunUntil([&] {
    return std::ranges::any_of(
        sockets.fds(), [](int fd) { return Socket(accept(fd, nullptr, nullptr)).fd() >= 0; });
  });
}

// Peers N6.
TEST_F(SteppedMessenger, EvictsIdleConnectionsThenTheOldestAndNeverAMembers) {
  messenger_->Serve(kLargeMethod, [](const PeerCallRef& call) { call->IdentifyMember(NodeId(7)); });
  messenger_->Serve(kSmallMethod, [](const PeerCallRef&) {});
  const auto join = [this](SteppedPeerConnection& end, const PeerMethod* method) {
    if (method != nullptr) end.connection->Open(*method, kNoDeadline);
    end.Begin();
    messenger_->Accept(std::move(end.test_socket));
    do {
      Run();
    } while (end.Run());
  };
  SteppedPeerConnection member(true), busy(true), idle(true), young(true);
  join(member, &kLargeMethod);
  join(busy, &kSmallMethod);
  join(idle, nullptr);
  Run(PeerLimits::kProtocolHandshakeTimeout);
  join(young, nullptr);
  Run(kSweep);
  EXPECT_EQ(messenger_->Count(), 4);
  for (SteppedPeerConnection* next : {&idle, &busy, &young}) {
    EXPECT_TRUE(messenger_->idle_since().has_value() && messenger_->CloseIdlest());
    Run();
    next->Run();
    EXPECT_TRUE(next->closed());
  }
  EXPECT_FALSE(messenger_->idle_since().has_value() || messenger_->CloseIdlest());
  EXPECT_EQ(messenger_->Count(), 1);
}

TEST(MessengerAlone, AnUnusableUrlFailsTheCallAsNotSent) {
  const auto messenger = Messenger::Start({}).value();
  const LoopbackPort secure(/*tls=*/true);
  for (const auto& [url, why] :
       {std::pair(secure.url.ToString(), "--peer-cert-file"), {"ftp://", "ftp://"}}) {
    const PeerCallRef call = messenger->Call({url}, kSmallMethod, kNoDeadline);
    EXPECT_TRUE(absl::IsUnavailable(call->Wait()));
    EXPECT_THAT(Outcome(call), testing::HasSubstr(why));
    EXPECT_FALSE(call->sent());
  }
}

// Members 1 and 2 with the stream that identifies them to each other, on real threads and TCP.
class TwoMessengers : public PeerConnectionFixture,
                      public testing::WithParamInterface<std::string> {
 protected:
  TwoMessengers() {
    two_->Serve(kSmallMethod, [](const PeerCallRef& call) {
      call->IdentifyMember(NodeId(1));
      call->Write("hello");
    });
    stream_ = one_->CallOnNewConnection(url_, kSmallMethod);
    Socket socket = port_.Accept();
    if (port_.url.tls) {
      CHECK(socket.BeginTls(acceptor_tls_, true));
      CHECK(Eventually([&] { return socket.Handshake().value(); }));
    }
    accepted_fd_ = socket.fd();
    two_->Accept(std::move(socket));
    CHECK(stream_->Read() == "hello");
  }

  std::unique_ptr<Messenger> StartEchoing() {
    auto messenger = Messenger::Start({.tls = initiator_tls_, .keepalive = absl::Hours(1)}).value();
    messenger->Serve(kLargeMethod, [this, self = messenger.get()](const PeerCallRef& call) {
      self->RunOnThread(call, [this, call] {
        while (auto message = call->Read()) call->WriteAndWait(*std::move(message));
        call->Finish();
        ++ended_;
      });
    });
    return messenger;
  }
  PeerCallRef ToTwo() { return one_->Call({url_}, kLargeMethod, kNoDeadline); }
  PeerCallRef ToOne() { return two_->Call({"", NodeId(1)}, kLargeMethod, kNoDeadline); }

  std::atomic<size_t> ended_ = 0;
  const LoopbackPort port_{GetParam() == "tls"};
  const std::string url_ = port_.url.ToString();
  const std::unique_ptr<Messenger> one_ = StartEchoing();
  const std::unique_ptr<Messenger> two_ = StartEchoing();
  PeerCallRef stream_;
  int accepted_fd_ = -1;
};

TEST_P(TwoMessengers, OneConnectionCarriesTheCallsOfManyThreadsBothWays) {
  constexpr int kMessages = 24;  // Their sizes range from 1 byte to two flow-control windows.
  std::vector<std::jthread> threads;
  for (int t = 0; t < 4; ++t) {
    const PeerCallRef call = t % 2 == 0 ? ToOne() : ToTwo();
    const auto message = [t](int i) {
      return std::string(size_t{1} << i * 7 % kMessages, t * kMessages + i);
    };
    threads.emplace_back([=] {
      for (int i = 0; i < kMessages; ++i) ASSERT_TRUE(call->WriteAndWait(message(i)));
      EXPECT_EQ(call->unsent(), 0);
      call->Finish();
    });
    threads.emplace_back([=] {
      for (int i = 0; i < kMessages; ++i) EXPECT_TRUE(call->Read() == message(i));
      EXPECT_EQ(call->Wait(), absl::OkStatus());
    });
  }
  threads.clear();
  EXPECT_EQ(two_->CountMembers(GetParam()), 1);
  EXPECT_EQ(two_->CountMembers(GetParam() == "tls" ? "frames" : "tls"), 0);
  EXPECT_FALSE(two_->Call({"", NodeId(3)}, kLargeMethod, kNoDeadline)->sent());
}

TEST_P(TwoMessengers, UnsentBytesInTheKernelAreLimited) {
  int bytes = 0;
  socklen_t size = sizeof(bytes);
  ASSERT_EQ(getsockopt(accepted_fd_, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &bytes, &size), 0);
  EXPECT_GE(bytes, PeerLimits::kUnsentBytesMin);
  EXPECT_LE(bytes, PeerLimits::kUnsentBytesMax);
}

TEST_P(TwoMessengers, ThreadsAreLimitedAndStopWaitsForThem) {
  PeerCallRef call;
  for (size_t i = 0; i <= PeerLimits::kThreads; ++i) {
    call = ToTwo();
    call->Write("x");
    ASSERT_EQ(call->Read().has_value(), i < PeerLimits::kThreads);
  }
  EXPECT_TRUE(absl::IsResourceExhausted(call->Wait()));
  two_->Stop();
  EXPECT_EQ(ended_, PeerLimits::kThreads);
  EXPECT_TRUE(absl::IsUnavailable(stream_->Wait()));
  EXPECT_EQ(Outcome(ToOne()), "UNAVAILABLE: this member is stopping");
  EXPECT_EQ(ListenTo(ToOne())->ends, 1);
}

TEST_P(TwoMessengers, StopUnblocksEveryWriterAndNotifiesEveryListener) {
  std::atomic<int> begun = 0;
  std::atomic<int> ends_reported = 0;
  std::vector<std::jthread> threads(4);
  for (std::jthread& thread : threads) {
    thread = std::jthread([&] {
      for (absl::Status status; !absl::IsUnavailable(status); ++begun) {
        const PeerCallRef call = ToTwo();
        call->WriteLast("x");
        call->Listen({.on_end = [&](const absl::Status&) { ++ends_reported; }});
        status = call->Wait();
      }
    });
  }
  threads.emplace_back([unread = ToTwo()] {
    while (unread->WriteAndWait(std::string(PeerLimits::kWindowBytes, 'x'))) {
    }
  });
  EXPECT_TRUE(Eventually([&] { return ended_ > 2 * PeerLimits::kThreads; }));
  one_->Stop();
  threads.clear();
  EXPECT_EQ(ends_reported, begun);
}

INSTANTIATE_TEST_SUITE_P(, TwoMessengers, testing::Values("frames", "tls"), NameOfProtocol);

}  // namespace
}  // namespace holdfast::server
