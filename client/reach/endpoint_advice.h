// The interface of a client's EndpointMonitor, which probes the endpoints. Calls, mirrors (local
// copies of key prefixes) and the agent (a local etcd proxy) report through it how an endpoint
// responds, and ask which endpoint to use.
//
// An endpoint is identified by its index in the client's shuffled list. It is silent if a probe is
// overdue or has timed out, as opposed to being refused. It is nearer than another if its round
// trip is shorter. All methods are thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>

#include "absl/time/time.h"

namespace holdfast::internal {

class EndpointAdvice {
 public:
  // How often a caller that waits for a response should call OnWaiting.
  static constexpr absl::Duration kReportEvery = absl::Milliseconds(50);
  // A connection that takes longer than this may be waiting for DNS.
  static constexpr absl::Duration kSlowConnect = absl::Milliseconds(300);

  virtual ~EndpointAdvice() = default;

  // Reports that the endpoint has responded. This is cheap enough to call for every response.
  virtual void OnResponse(size_t endpoint) = 0;
  // Reports that a request has been waiting for this long. The endpoint is probed if it has sent
  // nothing recently.
  virtual void OnWaiting(size_t endpoint, absl::Duration waited) = 0;
  // Reports that a connection has failed or is slow to open. The endpoint's name and address are
  // then checked.
  virtual void OnNotConnected(size_t endpoint) = 0;

  // Returns true if the endpoint is silent and some other endpoint is not.
  virtual bool ShouldAvoid(size_t endpoint) const = 0;
  // Returns true if the endpoint has responded to its last probe.
  virtual bool Responds(size_t endpoint) const = 0;
  // Returns the nearest other endpoint that is not silent, or `endpoint` itself if there is none.
  virtual size_t AlternativeTo(size_t endpoint) const = 0;
  // Returns an endpoint that is so much nearer that it is worth leaving a working connection to
  // `current`. Returns nullopt if there is none. The monitor first checks that the endpoint has a
  // leader, so the caller gets it only by asking again within a few seconds.
  virtual std::optional<size_t> FindNearer(size_t current) = 0;
  // Returns a number that changes whenever new connections to the endpoint go to a different
  // address.
  virtual uint64_t AddressVersion(size_t endpoint) const = 0;
  // Returns the id of the member that responded to a probe there last, or 0 if none has.
  virtual uint64_t MemberAt(size_t /*endpoint*/) const { return 0; }
};

}  // namespace holdfast::internal
