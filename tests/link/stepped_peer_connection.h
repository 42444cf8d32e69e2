// One end of a peer connection (the connection between two members) that runs without a thread, a
// real clock or a network. The test holds the other end of its socket pair, and decides when time
// passes.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "wire/link/peer_connection.h"

namespace holdfast::server {

// The two methods that a SteppedPeerConnection serves: a path and a maximum message size in bytes.
inline constexpr LinkMethod kLargeMethod = {"/t/Large", size_t{80} << 20};
inline constexpr LinkMethod kSmallMethod = {"/t/Small", 100};
inline constexpr std::chrono::seconds kTestKeepalive{2};

class SteppedLink {
 public:
  // `outgoing` is true for the end that connects, and false for the end that accepts.
  explicit SteppedLink(bool dialed);
  ~SteppedLink();

  // Gives `own_socket` to the connection, which starts the protocol handshake.
  void Begin();
  // Advances time by `passed`, and runs the event loop until it is idle. Returns false if there was
  // nothing to do.
  bool Run(SteadyTime::duration passed = {});
  // Delivers `bytes` to the connection as if its peer had sent them, and runs the event loop.
  void Tell(std::string_view bytes);
  // Returns the bytes that the connection has sent since the last call.
  std::string Said();
  // Forwards up to `bytes` of the connection's output to `other`, optionally with one bit flipped.
  // Returns false if nothing was forwarded.
  bool CarryTo(SteppedLink& other, size_t bytes, std::optional<size_t> flipped_bit = {});
  bool closed() const { return link->facts().closed; }

  PeerLink::Common common{kTestKeepalive};
  std::shared_ptr<EventLoop> loop;
  std::shared_ptr<PeerLink> link;
  Socket near;  // The connection's end, which it owns after Begin.
  // The test's end of the socket pair.
  Socket far;
  std::vector<LinkCallRef> served;  // The calls that have arrived, of both methods.
};

// Encodes one frame of the peer protocol. It follows docs/internals/peers.md, and is independent of
// the encoder under test.
std::string LinkFrame(uint8_t type, uint32_t call, std::string_view body);

}  // namespace holdfast::server
