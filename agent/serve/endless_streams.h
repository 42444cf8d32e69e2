// The streams that never end by themselves: watches, keep-alives, observers. A stop has to end them
// (Agent H3). Threads: all.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>

#include <grpcpp/support/status.h>

#include "absl/time/time.h"
#include "client/disk/scheduler.h"

namespace holdfast::agent {

class EndlessStreams {
 public:
  // Their clients come back at once: not all in one instant.
  static constexpr absl::Duration kSpread = absl::Seconds(2);

  // `timers` outlives it, and runs the ends.
  explicit EndlessStreams(internal::Scheduler* timers) : timers_(*timers) {}

  // `end` may still be called after the entry has gone.
  using End = std::function<void(const grpc::Status&)>;
  using Entry = std::shared_ptr<const void>;
  Entry Add(End end);
  // And those that come later.
  void EndAll();

 private:
  void EndAfter(absl::Duration delay, End end);

  internal::Scheduler& timers_;
  std::mutex mutex_;
  std::map<uint64_t, End> ends_;
  uint64_t last_ = 0;
  bool ending_ = false;
};

}  // namespace holdfast::agent
