// Creates the gRPC channels of the library and of holdfastctl, and closes them so that nothing of
// them keeps gRPC alive (grpc_use.h).
//
// A channel must not simply be released while it connects. gRPC 1.51 leaks the connection if the
// server's first frame arrives after that, and then never shuts down. Every release of gRPC also
// stays alive until the attempt has timed out, and until the back-off has ended. So when the last
// reference to a channel is dropped, its sockets are shut down and new ones are refused. The
// channel is released only once gRPC has closed them.
//
// All functions are thread-safe.
#pragma once

#include <cstdint>
#include <memory>

#include <grpcpp/channel.h>

#include "absl/time/time.h"
#include "client/config/endpoint.h"

namespace holdfast::internal {

// Ends the metadata `user-agent` of every call, so that an agent gives it a member's status codes.
inline constexpr char kUserAgent[] = "libholdfast";

// What a channel does if it cannot connect.
enum class Dialing : uint8_t {
  kByItself,     // It tries again by itself, soon at first, and then every three seconds.
  kLessAndLess,  // The same, but the pauses grow to two minutes.
  kPatiently,    // Like kLessAndLess, but an attempt may take two minutes.
};

// Returns how long an attempt may take, from its first packet to the server's first frame. After
// that, a silent host or a stopped process is given up, and the call moves on.
absl::Duration ConnectTimeoutOf(const Endpoint& endpoint);

// Returns a channel to the endpoint's current address, which connects on first use. If its name has
// no address, every call on the channel fails with UNAVAILABLE. An attempt may take `slowness`
// times as long as usual. A paused member seems to be down, unless `asks_why` is set: its calls
// then fail with Reason::kMemberPaused.
std::shared_ptr<grpc::Channel> MakeChannel(const Endpoint& endpoint,
                                           Dialing dialing = Dialing::kByItself, int slowness = 1,
                                           bool asks_why = false);

// Returns true if a channel of this process has received a byte from the endpoint within that time.
// A distant member shows that it is running in this way long before it can respond to a call. A
// stopped one accepts connections too, but sends nothing.
bool HasReceivedWithin(const Endpoint& endpoint, absl::Duration time);

// Releases the channels that have been dropped, after gRPC has closed their sockets. That normally
// takes less than a millisecond. After `limit`, they are released anyway.
void FinishClosingChannels(absl::Duration limit);

}  // namespace holdfast::internal
