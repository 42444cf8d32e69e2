// One piece of slow work for all who want its result. Whoever comes while a round is under way gets
// that round's result, so the work does not grow with the number of open pages.
//
// Limits: kWaitingMax callers; one round at a time, and one in `spacing` at most.
// Threads: all methods from any thread; the rounds run on one of its own, from the first call on.
#pragma once

#include <condition_variable>
#include <cstddef>
#include <functional>
#include <mutex>
#include <thread>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "holdfast/overview.pb.h"

namespace holdfast::server {

class SharedRounds {
 public:
  static constexpr size_t kWaitingMax = 256;
  using Result = absl::StatusOr<v1::OverviewResponse>;
  using Done = std::function<void(const Result&)>;

  // `spacing`: from the begin of one round to that of the next.
  SharedRounds(absl::Duration spacing, std::function<Result()> round);
  ~SharedRounds() { Stop(); }

  // Never blocks. `done` once: on the rounds' thread, or at once with ErrTooManyRequests or
  // ErrStopped.
  void Join(Done done);
  // Waits for the round under way; whoever waits for another is told ErrStopped. Idempotent.
  void Stop();

 private:
  void Run();

  const absl::Duration spacing_;
  const std::function<Result()> round_;
  std::mutex mutex_;
  std::condition_variable changed_;
  bool stopping_ = false;      // under mutex_
  std::vector<Done> waiting_;  // under mutex_
  std::thread thread_;         // under mutex_
};

}  // namespace holdfast::server
