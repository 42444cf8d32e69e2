// Tests that a channel which is dropped while it connects leaves no connection behind. One that did
// would keep gRPC alive, so that no forked child could use it.
#include "client/call/channel.h"

#include <poll.h>
#include <sys/socket.h>

#include <array>
#include <memory>

#include <gtest/gtest.h>

#include "client/call/event_loop.h"
#include "tests/client/silent_server.h"
#include "tests/eventually.h"

namespace holdfast::test {
namespace {

class ChannelTest : public ::testing::TestWithParam<bool> {
 protected:
  ~ChannelTest() override { loop_.Stop(); }

  // Returns the result of recv(), or -1 after a minute.
  static ssize_t Receive(const base::OwnedFd& connection) {
    pollfd ready = {connection.get(), POLLIN, 0};
    std::array<char, 1024> bytes = {};
    if (poll(&ready, 1, 60'000) != 1) return -1;
    return std::max<ssize_t>(recv(connection.get(), bytes.data(), bytes.size(), 0), 0);
  }

  internal::EventLoop loop_;  // Its thread polls gRPC's sockets.
  const SilentServer server_;
};
INSTANTIATE_TEST_SUITE_P(WhetherTheServerRespondsLate, ChannelTest, ::testing::Bool());

TEST_P(ChannelTest, DroppingAChannelEndsItsConnectionAttempt) {
  auto channel = internal::MakeChannel(*internal::ParseEndpoint(server_.endpoint()),
                                       internal::Dialing::kPatiently);
  channel->GetState(/*try_to_connect=*/true);
  const base::OwnedFd connection = server_.Accept();
  ASSERT_GT(Receive(connection), 0) << "gRPC now waits for the server's settings";
  channel = nullptr;
  if (GetParam()) {
    constexpr std::array<char, 9> kEmptySettingsFrame = {0, 0, 0, 4};
    send(connection.get(), kEmptySettingsFrame.data(), kEmptySettingsFrame.size(), MSG_NOSIGNAL);
  }
  ssize_t received = 1;
  while (received > 0) received = Receive(connection);
  EXPECT_EQ(received, 0) << "the connection is still open";
  internal::FinishClosingChannels(absl::Minutes(1));
}

TEST_P(ChannelTest, AServerCountsAsSendingFromItsFirstByte) {
  const internal::Endpoint endpoint = *internal::ParseEndpoint(server_.endpoint());
  auto channel = internal::MakeChannel(endpoint, internal::Dialing::kPatiently);
  channel->GetState(/*try_to_connect=*/true);
  const base::OwnedFd connection = server_.Accept();
  ASSERT_GT(Receive(connection), 0);
  if (GetParam()) {
    ASSERT_EQ(send(connection.get(), "", 1, MSG_NOSIGNAL), 1);
    EXPECT_TRUE(Eventually([&] { return internal::HasReceivedWithin(endpoint, absl::Hours(1)); }));
    EXPECT_FALSE(internal::HasReceivedWithin(endpoint, absl::ZeroDuration()));
  } else {
    EXPECT_FALSE(internal::HasReceivedWithin(endpoint, absl::Hours(1)));
  }
  channel = nullptr;
  internal::FinishClosingChannels(absl::Minutes(1));
}

}  // namespace
}  // namespace holdfast::test
