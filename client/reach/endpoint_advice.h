// What the calls, the mirrors and the agent tell a client's EndpointMonitor, and what they ask it.
// An endpoint is its index in the client's shuffled order. Threads: any.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>

#include "absl/time/time.h"

namespace holdfast::internal {

class EndpointAdvice {
 public:
  // How often whoever waits for a response reports that.
  static constexpr absl::Duration kReportEvery = absl::Milliseconds(50);
  // A connection that takes longer than this may be waiting for DNS.
  static constexpr absl::Duration kSlowConnect = absl::Milliseconds(300);

  virtual ~EndpointAdvice() = default;

  // The endpoint has responded. This is cheap enough for every response.
  virtual void OnHeard(size_t endpoint) = 0;
  // A request has been waiting for so long. The endpoint is probed if it has sent nothing lately.
  virtual void OnWaiting(size_t endpoint, absl::Duration waited) = 0;
  // A connection has failed or is slow to come up. The endpoint's name and address are checked.
  virtual void OnNotConnected(size_t endpoint) = 0;

  // True if the endpoint is silent and some other endpoint is not.
  virtual bool Avoid(size_t endpoint) const = 0;
  // The nearest other endpoint that is not silent, or `endpoint` itself if there is none.
  virtual size_t Instead(size_t endpoint) const = 0;
  // An endpoint that is worth leaving a working connection to `current` for. It is first asked
  // whether it has a leader, so the caller learns of it only by asking again within a few seconds.
  virtual std::optional<size_t> Nearer(size_t current) = 0;
  // Changes whenever new connections to the endpoint go to another address than before.
  virtual uint64_t AddressVersion(size_t endpoint) const = 0;
};

}  // namespace holdfast::internal
