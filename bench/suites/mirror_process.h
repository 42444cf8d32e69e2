// The child process of `holdfast-bench mirror --open` and `--cache-workers`. It holds one mirror
// and nothing else, so its memory, CPU time and writes are those of a service. It responds to each
// line on its standard input with one line, and exits after printing the reason to standard error
// if a command fails.
//
//   open      opens the client, and prints its process id, the records, seconds and CPU seconds
//   open-fail-closed  does the same with a fail-closed policy
//   read      reads random keys, and prints the nanoseconds of CPU time for each
//   catch-up  waits until the mirror has all earlier writes
//   close     closes the client, which completes the disk cache
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "bench/harness/line_process.h"
#include "bench/harness/options.h"

namespace holdfast::bench {

// The first argument of holdfast-bench that selects this process.
inline constexpr char kMirrorProcessCommand[] = "mirror-process";

// Starts `process` as such a child, for the keys that `options` describe.
absl::Status StartMirrorProcess(LineProcess& process, const Options& options,
                                const std::string& cache_dir,
                                const std::vector<std::string>& endpoints);

// `args` are the prefix, the size of a key, the cache directory and the endpoints. Returns the exit
// code.
int RunMirrorProcess(const std::vector<std::string>& args);

}  // namespace holdfast::bench
