// One piece of slow work for all who want its result. Whoever comes while a round is under way gets
// that round's result, so the work does not grow with the number of open pages.
//
// Limits: kWaitingMax callers; one round at a time, and one in `spacing` at most.
// Threads: all methods from any thread. The rounds run in a timer.
#pragma once

#include <cstddef>
#include <functional>
#include <mutex>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "base/timer.h"
#include "holdfast/overview.pb.h"

namespace holdfast::server {

class SharedRounds {
 public:
  static constexpr size_t kWaitingMax = 256;
  using Result = absl::StatusOr<v1::OverviewResponse>;
  using Done = std::function<void(const Result&)>;

  // `spacing`: from the begin of one round to that of the next.
  SharedRounds(base::Runtime* runtime, absl::Duration spacing, std::function<Result()> round)
      : runtime_(runtime), spacing_(spacing), round_(std::move(round)) {}
  ~SharedRounds() { Stop(); }

  // Never blocks. `done` once: after a round, or at once with ErrTooManyRequests or
  // ErrStopped.
  void Join(Done done);
  // Waits for the round under way; whoever waits for another is told ErrStopped. Idempotent.
  void Stop();

 private:
  absl::Duration Run();
  void Tell(const Result& result);

  base::Runtime* const runtime_;
  const absl::Duration spacing_;
  const std::function<Result()> round_;
  std::mutex mutex_;
  bool stopping_ = false;      // under mutex_
  std::vector<Done> waiting_;  // under mutex_
  absl::Duration next_round_ = -absl::InfiniteDuration();
  base::Timer timer_{runtime_, [this] { return Run(); }};
};

}  // namespace holdfast::server
