// Decides how many bytes of writes a member may have in flight (Wire W13).
//
// The log is applied in order, so every write waits for all bytes that were proposed before it. The
// window therefore holds enough to keep the links and disks busy, and little more: what the cluster
// commits in its idle latency plus kDelay, and the writes that are on a link at that moment. The
// rate comes from the latency of each write, and cannot be higher than that of the links.
//
// The class reads no clock: `now` is the time since any fixed instant. It is not thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>

#include "absl/functional/function_ref.h"
#include "absl/time/time.h"

namespace holdfast::server {

class WriteWindow {
 public:
  static constexpr size_t kBytesMin = size_t{256} << 10;
  // Three members with full windows stay below the leader's limit on uncommitted bytes.
  static constexpr size_t kBytesMax = size_t{16} << 20;
  // How much longer a write may take than it would alone.
  static constexpr absl::Duration kDelay = absl::Milliseconds(50);
  // Writes that take longer than this go one at a time, to stay clear of the request timeout.
  static constexpr absl::Duration kLatencyMax = absl::Seconds(2);
  // Small writes have this much room beside the window, so they never wait for a large one to end.
  static constexpr size_t kSmallWriteBytes = size_t{2} << 10;
  static constexpr size_t kSmallWritesBytes = size_t{32} << 10;
  // A window that has not been used for this long says nothing about the links any more.
  static constexpr absl::Duration kMemory = absl::Seconds(10);

  // What the member knows at one instant.
  struct Progress {
    absl::Duration now;
    uint64_t bytes_of_others = 0;  // The total of other members' entries that it has applied.
  };
  struct Route {
    absl::Duration idle_latency;  // How long a small write takes on an idle cluster.
    bool is_forwarded = false;    // The member is not the leader.
  };
  struct Flight {
    size_t bytes = 0;
    size_t window_bytes = 0;  // How much of the window was in use once it had begun.
    Progress began;
  };

  // Returns how long the next write must wait, which is infinite if another must end first. The
  // last write may exceed the window, so a write of any size gets its turn.
  absl::Duration ClosedFor(absl::Duration now) const;
  bool IsOpen(absl::Duration now) const { return ClosedFor(now) == absl::ZeroDuration(); }
  bool HasRoomForSmall() const { return small_bytes_ < kSmallWritesBytes; }
  Flight Begin(size_t bytes, const Progress& progress);
  // `route` is not called for a light load.
  void End(const Flight& flight, bool succeeded, const Progress& progress,
           absl::FunctionRef<Route()> route);

  size_t limit() const { return limit_; }

 private:
  size_t limit_ = kBytesMin;
  absl::Duration allowed_latency_;
  absl::Duration used_at_;
  size_t total_bytes_ = 0;
  size_t small_bytes_ = 0;
  // Of the last writes that were not small.
  size_t last_bytes_ = 0;
  absl::Duration ended_at_;
};

}  // namespace holdfast::server
