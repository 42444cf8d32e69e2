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
inline constexpr PeerMethod kLargeMethod = {"/t/Large", size_t{80} << 20};
inline constexpr PeerMethod kSmallMethod = {"/t/Small", 100};
inline constexpr std::chrono::seconds kTestKeepalive{2};

class SteppedPeerConnection {
 public:
  // `outgoing` is true for the end that connects, and false for the end that accepts. The
  // connection has no socket until Begin.
  explicit SteppedPeerConnection(bool outgoing);
  ~SteppedPeerConnection();

  // Gives `own_socket` to the connection, which starts the protocol handshake.
  void Begin();
  // Advances time by `passed`, and runs the event loop until it is idle. Returns false if there was
  // nothing to do.
  bool Run(SteadyTime::duration passed = {});
  // Delivers `bytes` to the connection as if its peer had sent them, and runs the event loop.
  void Receive(std::string_view bytes);
  // Returns the bytes that the connection has sent since the last call.
  std::string TakeSent();
  // Forwards up to `bytes` of the connection's output to `other`, optionally with one bit flipped.
  // `flipped_bit` is its position in the forwarded bytes, modulo their length. Returns false if
  // nothing was forwarded.
  bool ForwardTo(SteppedPeerConnection& other, size_t bytes,
                 std::optional<size_t> flipped_bit = {});
  bool closed() const { return connection->info().closed; }

  // What the connections of `loop` share, such as the ping interval and the served methods.
  PeerConnection::Common common{kTestKeepalive};
  std::shared_ptr<EventLoop> loop;
  std::shared_ptr<PeerConnection> connection;
  Socket own_socket;  // The connection's end, which it owns after Begin.
  // The test's end of the socket pair.
  Socket test_socket;
  std::vector<PeerCallRef> incoming_calls;  // The calls that have arrived, of both methods.
};

// Encodes one frame of the peer protocol for the call with the number `call`. Type 2 carries data,
// for example, and type 4 ends the call. The function follows docs/internals/peers.md, and is
// independent of the encoder under test.
std::string EncodePeerFrame(uint8_t type, uint32_t call, std::string_view body);

}  // namespace holdfast::server
