// holdfast-bench lease --ttl-keys: keys that expire without a lease, next to keys that do not.
#pragma once

#include <atomic>

#include "absl/status/statusor.h"
#include "bench/harness/options.h"
#include "bench/harness/side_by_side.h"

namespace holdfast::bench {

// Not passed if a key went early or did not go. A missed goal is only a result.
absl::StatusOr<BenchReport> ExpiringKeysBench(const Options& options,
                                              const std::atomic<bool>& cancelled);

}  // namespace holdfast::bench
