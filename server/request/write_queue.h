// Holds clients' writes back before they are proposed, so that one caller's bytes in flight cannot
// make others wait for long (Wire W13). write_window.h decides when a write may go, and
// fair_queue.h which one. Writes also wait if they exceed Admission::write_rate.
//
// The queue keeps no copy of a request and has no limit of its own, because the client port limits
// the calls and bytes of each connection. Thread-safe.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <mutex>
#include <optional>
#include <string>
#include <utility>

#include "absl/functional/any_invocable.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "base/timer.h"
#include "server/request/fair_queue.h"
#include "server/request/write_window.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class WriteQueue {
 public:
  // What a write adds to the size of its request: its revision metadata, its request id and the
  // frame of its log entry.
  static constexpr size_t kOverheadBytes = 160;
  // If a write fails after this long, the cluster is making no progress. All waiting writes are
  // then rejected, because each would wait for the timeouts of those before it.
  static constexpr absl::Duration kStalledAfter = absl::Seconds(5);

  // A write's place in the window. If it is destroyed without End, the write has not been proposed,
  // and gives back its share of the rate too.
  class Ticket {
   public:
    Ticket(Ticket&& other) noexcept
        : queue_(std::exchange(other.queue_, nullptr)),
          flight_(other.flight_),
          cost_(other.cost_) {}
    Ticket& operator=(Ticket&&) = delete;
    ~Ticket() {
      if (queue_ != nullptr) queue_->End(flight_, /*succeeded=*/false, /*refund=*/cost_);
    }

    // Call this when the write has its result. Further calls do nothing.
    void End(bool succeeded) {
      if (queue_ != nullptr)
        std::exchange(queue_, nullptr)->End(flight_, succeeded, absl::ZeroDuration());
    }

   private:
    friend class WriteQueue;
    Ticket(WriteQueue* queue, const WriteWindow::Flight& flight, absl::Duration cost = {})
        : queue_(queue), flight_(flight), cost_(cost) {}

    WriteQueue* queue_;
    WriteWindow::Flight flight_;
    absl::Duration cost_;  // What its Pace was charged.
  };
  // After an error, the write must not be proposed.
  using StartWrite = absl::AnyInvocable<void(absl::StatusOr<Ticket>) &&>;

  explicit WriteQueue(MemberContext member) : member_(std::move(member)) {}
  ~WriteQueue() { Stop(); }
  WriteQueue(const WriteQueue&) = delete;
  WriteQueue& operator=(const WriteQueue&) = delete;

  // Returns a ticket if the write need not wait.
  std::optional<Ticket> TryEnter(size_t bytes);
  // Calls `start` on another thread when it is the write's turn, or at once after Stop.
  void Wait(uint64_t user, const std::string& connection, size_t bytes, StartWrite start);
  // Lets all waiting and later writes proceed at once. Idempotent.
  void Stop();

  struct Stats {
    size_t window_bytes = 0;
    size_t waiting = 0;
    uint64_t delayed = 0;  // Since the start of the process.
  };
  Stats stats();

 private:
  static constexpr absl::Duration kRouteRefresh = absl::Milliseconds(100);

  // A token bucket in units of time. A write may exceed it, and then delays the next ones.
  class Pace {
   public:
    absl::Duration ClosedFor(absl::Duration now) const {
      return std::max(paid_at_ - now, absl::ZeroDuration());
    }
    void Charge(absl::Duration cost, absl::Duration now) {
      paid_at_ = std::max(paid_at_, now - kBurst) + cost;
    }
    void Refund(absl::Duration cost) { paid_at_ -= cost; }

   private:
    static constexpr absl::Duration kBurst = absl::Milliseconds(250);
    absl::Duration paid_at_ = -absl::InfiniteDuration();
  };

  WriteWindow::Progress ReadProgress() const;
  void End(const WriteWindow::Flight& flight, bool succeeded, absl::Duration refund);
  // REQUIRES, of the next six: mutex_ is held.
  Pace& PaceFor(size_t bytes) {
    return bytes <= WriteWindow::kSmallWriteBytes ? small_pace_ : large_pace_;
  }
  WriteWindow::Route CurrentRoute(absl::Duration now);
  Ticket Begin(size_t bytes, const WriteWindow::Progress& progress);
  // How long the next write must wait, and how long a small one that passes the others.
  absl::Duration ClosedFor(absl::Duration now) const;
  absl::Duration ClosedForSmall(absl::Duration now) const;
  bool HasRoomForWaitingSmall() const { return waiting_.has_small() && window_.HasRoomForSmall(); }
  // Returns the time until it must run again.
  absl::Duration StartWaitingWrites();

  const MemberContext member_;
  std::mutex mutex_;  // Guards all fields below but the timer.
  WriteWindow window_;
  // Small writes have their own, so that they do not wait for the time that large ones have taken.
  Pace small_pace_;
  Pace large_pace_;
  FairQueue<StartWrite> waiting_;
  uint64_t delayed_ = 0;
  bool is_stalled_ = false;
  bool is_stopped_ = false;
  WriteWindow::Route route_;
  absl::Duration route_read_at_ = -absl::InfiniteDuration();
  base::Timer starter_{member_.runtime, [this] { return StartWaitingWrites(); }};
};

}  // namespace holdfast::server
