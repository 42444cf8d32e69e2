// Tells the user what a command is about to write to a cluster that the bench has not started.
#pragma once

#include <atomic>

#include "absl/status/status.h"
#include "bench/harness/options.h"

namespace holdfast::bench {

// Prints the notice on stderr, unless the cluster is local or the command only reads. Before a
// compaction or a large amount of data, it gives the user of a terminal time to press Ctrl-C, and
// returns CANCELLED after that.
absl::Status AnnounceWrites(const Options& options, const std::atomic<bool>& cancelled);

}  // namespace holdfast::bench
