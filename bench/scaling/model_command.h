// holdfast-bench model: the predictions that docs/internals/bench.md describes.
#pragma once

#include <atomic>

#include "absl/status/statusor.h"
#include "bench/harness/options.h"
#include "bench/harness/side_by_side.h"

namespace holdfast::bench {

// Needs no cluster. With --out, writes scaling-*.svg (and .png) there.
absl::StatusOr<BenchReport> ModelBench(const Options& options, const std::atomic<bool>& cancelled);

}  // namespace holdfast::bench
