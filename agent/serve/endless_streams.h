// Tracks the streams that never end by themselves: watches, lease keep-alives and election
// observers. The agent has to end them when it stops (Agent H3). This class is thread-safe.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>

#include <grpcpp/support/status.h>

#include "absl/time/time.h"
#include "client/process/scheduler.h"

namespace holdfast::agent {

class EndlessStreams {
 public:
  // The streams are ended gradually over this time, because their clients reconnect immediately.
  static constexpr absl::Duration kSpread = absl::Seconds(2);

  // `timers` runs the End callbacks, and must outlive this object.
  explicit EndlessStreams(internal::Scheduler* timers) : timers_(*timers) {}

  // Add registers a stream for as long as the returned Entry lives. `end` has to finish the stream
  // with the status that it receives. It may still be called after the Entry is destroyed.
  using End = std::function<void(const grpc::Status&)>;
  using Entry = std::shared_ptr<const void>;
  Entry Add(End end);
  // Ends all registered streams, and also those that are added later. It returns without waiting
  // for them.
  // With `at_once`, the streams that are open now end without that delay.
  void EndAll(bool at_once = false);

 private:
  void EndAfter(absl::Duration delay, End end);

  internal::Scheduler& timers_;
  std::mutex mutex_;
  std::map<uint64_t, End> ends_;
  uint64_t last_ = 0;
  bool ending_ = false;
};

}  // namespace holdfast::agent
