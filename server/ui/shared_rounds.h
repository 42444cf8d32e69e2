// Shares one slow computation of the cluster overview, called a round, among all callers that want
// its result. A caller that arrives while a round is running gets that round's result, so the work
// does not grow with the number of open web UIs.
//
// At most kWaitingMax callers can wait. Rounds run on a timer, one at a time and at most once per
// `spacing`. Thread-safe.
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
#include "holdfast/raft.pb.h"

namespace holdfast::server {

// The result of a round: the overview, and what the members have sent for its clients or diagnosis.
struct Survey {
  v1::OverviewResponse overview;
  std::vector<raft::v1::ClientCensus> censuses = {};
  std::vector<v1::Checkup> checkups = {};
};

class SharedRounds {
 public:
  static constexpr size_t kWaitingMax = 256;
  using Result = absl::StatusOr<Survey>;
  using Done = std::function<void(const Result&)>;

  // `spacing` is the minimum time from the start of one round to the start of the next. `round`
  // computes the result. It runs on the timer, and may block.
  SharedRounds(base::Runtime* runtime, absl::Duration spacing, std::function<Result()> round)
      : runtime_(runtime), spacing_(spacing), round_(std::move(round)) {}
  ~SharedRounds() { Stop(); }

  // Requests a result without blocking. Calls `done` once: after a round, or immediately with
  // ErrTooManyRequests or ErrStopped.
  void Join(Done done);
  // Waits for the running round. Callers that wait for a later one get ErrStopped. Idempotent.
  void Stop();

 private:
  absl::Duration Run();
  void NotifyWaiters(const Result& result);

  base::Runtime* const runtime_;
  const absl::Duration spacing_;
  const std::function<Result()> round_;
  std::mutex mutex_;
  bool stopping_ = false;      // Guarded by mutex_.
  std::vector<Done> waiting_;  // Guarded by mutex_.
  absl::Duration next_round_ = -absl::InfiniteDuration();
  base::Timer timer_{runtime_, [this] { return Run(); }};
};

}  // namespace holdfast::server
