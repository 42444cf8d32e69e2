// Lets a reader make sure that a mirror is current before it refuses a credential (Accounts U11). A
// confirmation is one linearizable freshness probe. It ends when the mirror serves every write that
// was acknowledged before the probe was sent, or when that cannot be had in time.
//
// Readers share confirmations, and a budget limits those that have changed no result. This class is
// thread-safe. It calls the waiters without a lock, on the thread that feeds the mirror.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <mutex>
#include <optional>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/time/time.h"

namespace holdfast::internal {

class Confirmations {
 public:
  using Id = uint64_t;
  using Waiter = absl::AnyInvocable<void(Id) &&>;

  // The budget has this many places. A confirmation holds one for kHeldFor, or for kHeldRoundTrips
  // times the shortest one of this connection if that is longer. A thread that checks nothing but
  // wrong credentials therefore waits for about a quarter of its time, however far away the cluster
  // is.
  static constexpr size_t kBudget = 16;
  static constexpr absl::Duration kHeldFor = absl::Seconds(1);
  static constexpr int kHeldRoundTrips = 4 * kBudget;
  // No reader waits for longer. After that, none waits until the probe has had its response.
  static constexpr absl::Duration kWaitMax = absl::Seconds(1);

  // For readers. Each `now` is by the scheduler's clock.

  // Returns the first confirmation that covers all writes up to this call.
  Id next() const { return next_.load(); }
  enum class Admission : uint8_t { kRefused, kJoined, kNeedsProbe };
  // Unless it returns kRefused, it calls `waiter` when a confirmation from `first` on has ended.
  // After kNeedsProbe, the caller must have Send called.
  Admission Await(Id first, absl::Duration now, Waiter waiter);
  // Frees the place of a confirmation that has turned a refusal into a success. Each such result
  // takes a write, so the writes bound their number.
  void Refund(Id id);

  // For the thread that feeds the mirror.

  // Call it before the probe with this nonce is sent. Returns false if none is needed any more.
  bool Send(uint64_t nonce);
  // A bookmark has arrived, after all events up to `revision`. It may be that of any probe.
  void OnBookmark(uint64_t nonce, uint64_t revision, absl::Duration now);
  // `is_held` says that the mirror has rejected a later revision.
  void OnPublished(uint64_t revision, bool is_held, absl::Duration now);
  // Call it kWaitMax after each Send.
  void ReleaseOverdue(absl::Duration now);
  // No probe will get a response, because its connection has ended or it was never sent.
  void EndAll(absl::Duration now);

 private:
  struct Place {
    Id id = 0;
    absl::Duration began;
    std::optional<uint64_t> nonce = std::nullopt;     // Set once it is sent.
    std::optional<uint64_t> revision = std::nullopt;  // Set once it has had its response.
    bool has_ended = false;
    std::vector<Waiter> waiters = {};
  };

  // Runs `change` under the lock, and then calls the waiters that need not wait any longer.
  template <class Change>
  void Update(absl::Duration now, Change change);

  std::mutex mutex_;
  std::atomic<Id> next_ = 1;
  std::vector<Place> places_;  // Ordered by id.
  Id confirmed_ = 0;           // The newest one that has ended.
  std::optional<absl::Duration> shortest_;
  uint64_t served_revision_ = 0;
  bool is_held_ = false;
};

}  // namespace holdfast::internal
