// The bounds of a link (docs/internals/peers.md).
#pragma once

#include <chrono>
#include <cstddef>

namespace holdfast::server {

struct LinkLimits {
  // Open on one link, of both ends together. A member needs some twenty.
  static constexpr size_t kCalls = 128;
  // What one end of a call may send ahead of its reader. Both ends count on this number.
  static constexpr size_t kWindowBytes = size_t{4} << 20;
  // Calls take turns in pieces of this size (Peers N3). Both ends count on this number.
  static constexpr size_t kPieceBytes = size_t{32} << 10;
  // Nothing can overtake bytes that wait in the kernel or in a link's batch. Each of the two holds
  // what the connection delivers in kUnsentTime, within these bounds (Peers N7).
  static constexpr std::chrono::milliseconds kUnsentTime{25};
  static constexpr size_t kUnsentBytesMin = size_t{4} << 10;
  static constexpr size_t kUnsentBytesMax = size_t{128} << 10;
  // Of answers to pings, credits and refusals, for an end that does not read.
  static constexpr size_t kControlBytes = size_t{256} << 10;
  // Of unread and unsent messages, on all links together that carry no member's stream. One that
  // holds no more than kSmallBytes is not closed for what the others hold.
  static constexpr size_t kStrangersBytes = size_t{64} << 20;
  static constexpr size_t kSmallBytes = size_t{64} << 10;
  // For calls whose answer waits for a disk or for the log.
  static constexpr size_t kThreads = 64;

  static constexpr std::chrono::seconds kLookUp{3};
  static constexpr std::chrono::seconds kConnect{1};  // to each address of a host
  static constexpr std::chrono::seconds kHandshake{2};
  static constexpr std::chrono::seconds kGreeting{2};
  static constexpr std::chrono::seconds kFirstMessage{30};  // of a call that the other end opens
  // Without a call. The dialer's is the shorter one, so that none of its calls meets a close.
  static constexpr std::chrono::seconds kIdleDialed{2};
  static constexpr std::chrono::seconds kIdleAccepted{60};
};

}  // namespace holdfast::server
