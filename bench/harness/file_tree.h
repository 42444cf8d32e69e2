// Generates directory trees and runs holdfastctl on them, for the benchmarks `changes --parts
// apply` and `agent --parts files`.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "bench/harness/options.h"
#include "bench/harness/side_by_side.h"

namespace holdfast::bench {

// 10,000 files of this size, with their keys, fit into one request under the default size limit.
inline constexpr size_t kTreeFileBytes = 100;

// Returns a path for `name` in the local cluster's directory, which is removed with the cluster.
// REQUIRES: the benchmark has started `servers` itself.
std::string PathInClusterDir(const Servers& servers, const std::string& name);

// Writes, under `directory`, every `step`th file of a tree of `files` files, each with
// kTreeFileBytes copies of `letter`. The tree has a hundred files in each subdirectory.
absl::Status WriteFileTree(const std::string& directory, uint32_t files, uint32_t step,
                           char letter);
// Creates or overwrites the file, and creates its parent directories.
absl::Status WriteWholeFile(const std::string& path, const std::string& text);

// Runs a command with RunProgram() and returns how many milliseconds it took. Returns Internal if
// it fails or does not print `expected`. Its output goes to a file in the directory of `servers`,
// as with PathInClusterDir().
absl::StatusOr<double> TimeProgram(const Servers& servers, std::vector<std::string> command,
                                   const std::string& expected = "");

// Returns the command line of `holdfastctl apply`, which makes the keys under `prefix` match the
// tree in `directory`. `files` is the size of the tree. The command uses batches if one revision
// cannot hold that many files (more than 10,000).
std::vector<std::string> ApplyCommand(const Options& options, const Servers& servers,
                                      const std::string& prefix, const std::string& directory,
                                      uint32_t files);

// Returns false if holdfastctl is missing, and then adds a note to the run's results (`turn`) that
// `part` was skipped.
bool HasHoldfastctl(const Options& options, const char* part, Turn& turn);

}  // namespace holdfast::bench
