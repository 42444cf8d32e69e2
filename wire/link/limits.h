// The limits and timeouts of a connection between two members (docs/internals/peers.md).
#pragma once

#include <chrono>
#include <cstddef>

namespace holdfast::server {

struct PeerLimits {
  // The open calls on one connection, from both ends together. A member needs about twenty. Further
  // calls fail with Unavailable.
  static constexpr size_t kMaxCalls = 128;
  // The flow-control window: how much one end of a call may send ahead of its reader. Both ends
  // must use the same value.
  static constexpr size_t kWindowBytes = size_t{4} << 20;
  // Calls send their data round-robin, in chunks of this size (Peers N3). Both ends must use the
  // same value.
  static constexpr size_t kChunkBytes = size_t{32} << 10;
  // Nothing can overtake bytes that are queued in the kernel or in the connection's write buffer.
  // Each of the two therefore holds only what the connection delivers in kUnsentTime, within these
  // bounds (Peers N7).
  static constexpr std::chrono::milliseconds kUnsentTime{25};
  static constexpr size_t kUnsentBytesMin = size_t{4} << 10;
  static constexpr size_t kUnsentBytesMax = size_t{128} << 10;
  // The limit for queued ping replies, flow-control credits and rejections, in case the other end
  // does not read. Beyond it, the connection is closed.
  static constexpr size_t kControlBytes = size_t{256} << 10;
  // The limit for unread and unsent messages on all unidentified connections together, which are
  // the accepted ones that carry no member's Raft stream. A connection that would exceed it is
  // closed, unless it holds at most kSmallBytes.
  static constexpr size_t kUnidentifiedBytes = size_t{64} << 20;
  static constexpr size_t kSmallBytes = size_t{64} << 10;
  // The threads for calls whose response waits for a disk or for the Raft log. While all are busy,
  // further such calls fail with ResourceExhausted.
  static constexpr size_t kThreads = 64;

  static constexpr std::chrono::seconds kDnsTimeout{3};
  static constexpr std::chrono::seconds kConnectTimeout{1};  // For each address of a host.
  static constexpr std::chrono::seconds kTlsHandshakeTimeout{2};
  // How long a connected socket may take for the handshake of Peers N1.
  static constexpr std::chrono::seconds kProtocolHandshakeTimeout{2};
  // The timeout for the first message of a call that the other end opens.
  static constexpr std::chrono::seconds kFirstMessageTimeout{30};
  // How long a connection without calls stays open. The connecting side's timeout is shorter, so
  // that none of its calls races with a close by the other side.
  static constexpr std::chrono::seconds kOutgoingIdleTimeout{2};
  static constexpr std::chrono::seconds kIncomingIdleTimeout{60};
};

}  // namespace holdfast::server
