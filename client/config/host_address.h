// The addresses to which new connections go, for an endpoint that has a host name. All copies of an
// Endpoint share one instance. It is thread-safe.
//
// The name is resolved with getaddrinfo, as members resolve theirs, and gRPC gets only addresses.
// gRPC's own resolver would wait for DNS even for a name that is in /etc/hosts.
#pragma once

#include <condition_variable>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "base/address_book.h"

namespace holdfast::internal {

// Returns the gRPC target for numeric addresses, such as "ipv4:10.0.0.1:2379,10.0.0.2:2379".
std::string TargetOf(const std::vector<std::string>& addresses, int port);

// Runs `look_up` on a detached thread, because getaddrinfo cannot be interrupted.
absl::Status StartLookupThread(std::function<void()> look_up);
// Waits briefly for the lookups of this process, which a fork should not interrupt. One that takes
// longer is waiting for DNS, and holds no lock that the child needs.
void AwaitQuickLookups();

class HostAddress : public std::enable_shared_from_this<HostAddress> {
 public:
  using Resolver = std::function<base::HostAddresses(const std::string&)>;

  // A result is used for this long before a new connection asks for another lookup.
  static constexpr absl::Duration kResultValidFor = absl::Seconds(1);

  // The beginning of WhyNoTarget().
  static constexpr std::string_view kNoTargetText = "DNS resolution failed for ";

  struct State {
    std::string target;          // Empty if there is no address to connect to.
    bool is_remembered = false;  // The target is from SetRemembered, and not from a lookup.
    uint64_t version = 0;        // Increases when channels to the previous target are of no use.
    bool is_looking_up = false;
    uint64_t successes = 0;  // The number of lookups that have found an address.
    std::string failure;     // Why the last lookup has failed. Empty if it has not.
  };

  HostAddress(std::string host, int port, Resolver resolver = base::LookUpHost);

  const std::string& host() const { return host_; }
  State state() const;
  uint64_t version() const;
  // Explains why State::target is empty.
  std::string WhyNoTarget() const;

  // Starts a lookup, unless one is running. Its result becomes the target, and a failure leaves the
  // target alone.
  void StartLookup();
  // Waits until the running lookup has ended, or has been running for `limit`.
  void AwaitLookup(absl::Duration limit);
  // Has `listener` called at the end of each lookup, on its thread. Null removes the listener, and
  // waits for a call that has begun.
  void SetListener(std::function<void()> listener);

  // Replaces the target while the name does not resolve. With an empty one, new connections fail.
  // It does nothing if State::successes has exceeded `successes`.
  void SetRemembered(const std::string& target, uint64_t successes);

  // Reports that a connection is being opened to the target.
  void NoteConnecting();
  // Returns true if a connection has used a result that was older than kResultValidFor.
  bool WantsLookup() const;

 private:
  void EndLookup(const base::HostAddresses& result);

  const std::string host_;
  const int port_;
  const Resolver resolver_;

  mutable std::mutex mutex_;
  std::condition_variable lookup_ended_;
  State state_;
  std::vector<std::string> sorted_addresses_;  // Those of the target, if a lookup has found them.
  absl::Duration lookup_began_at_;
  absl::Duration lookup_ended_at_ = -absl::InfiniteDuration();
  bool wants_lookup_ = false;

  std::mutex listener_mutex_;
  std::function<void()> listener_;
};

}  // namespace holdfast::internal
