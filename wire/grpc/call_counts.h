// The metrics of one gRPC method: how many calls started, what they transferred, and how they
// ended. It is thread-safe.
#pragma once

#include <array>
#include <cstddef>
#include <functional>
#include <string>

#include "absl/time/time.h"
#include "base/counter.h"
#include "base/duration_histogram.h"
#include "wire/net/caller.h"

namespace holdfast::server {

struct CallCounts {
  static constexpr int kCodes = 17;  // The status codes from OK to UNAUTHENTICATED.
  static constexpr int kUnknownCode = 2;

  void CountReceived(size_t bytes) {
    received.Add();
    received_bytes.Add(bytes);
  }
  void CountSent(size_t bytes) {
    sent.Add();
    sent_bytes.Add(bytes);
  }
  // Counts a call that ended with the gRPC status `code`. An invalid code counts as UNKNOWN.
  void CountEnd(int code, absl::Duration took) {
    handled[code >= 0 && code < kCodes ? code : kUnknownCode].Add();
    durations.Observe(took);
  }

  base::Counter started;
  base::Counter received;  // `received` and `sent` count messages.
  base::Counter sent;
  base::Counter received_bytes;
  base::Counter sent_bytes;
  std::array<base::Counter, kCodes> handled;  // The calls that have ended, by status code.
  base::DurationHistogram durations;

  // Called for each call that takes longer than `slow_after`. Set both before the first call.
  std::function<void(const Caller&, const std::string& peer, absl::Duration took)> on_slow;
  absl::Duration slow_after = absl::InfiniteDuration();
};

}  // namespace holdfast::server
