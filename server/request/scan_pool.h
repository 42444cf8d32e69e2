// A pool for long reads and other slow requests, so that they hold up no short one. It refuses with
// etcd's errors.
#pragma once

#include <climits>
#include <cstddef>
#include <string_view>
#include <utility>

#include "absl/status/status.h"
#include "base/pool.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {

class ScanPool : public base::Pool {
 public:
  ScanPool(base::Runtime* runtime, int threads, size_t max_waiting,
           int threads_per_caller = INT_MAX)
      : Pool(runtime, "hf-scan", threads, max_waiting, threads_per_caller) {}

  // Not OK, and the job does not run: ErrTooManyRequests, or ErrStopped after Stop.
  absl::Status Post(Job job, std::string_view caller = {}) {
    const PostResult verdict = TryPost(std::move(job), caller);
    if (verdict == PostResult::kAccepted) return absl::OkStatus();
    return verdict == PostResult::kFull ? ErrTooManyRequests() : ErrStopped();
  }
};

}  // namespace holdfast::server
