// The files that `changes --parts apply` and `agent --parts files` work on.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "bench/harness/options.h"
#include "bench/harness/side_by_side.h"

namespace holdfast::bench {

// With their keys, 10,000 such files fit one request of the default size.
inline constexpr size_t kTreeFileBytes = 100;

// A path for `name` among the files of the local cluster, which removes it at its end.
std::string PathBesideCluster(const Servers& servers, const std::string& name);

// Writes every `step`th of `files` files, a hundred in each subdirectory, full of `letter`.
absl::Status WriteFileTree(const std::string& directory, uint32_t files, uint32_t step,
                           char letter);
absl::Status WriteWholeFile(const std::string& path, const std::string& text);

// Runs a command as RunProgram does, and returns its milliseconds. Internal: it has failed, or has
// not printed `expected`.
absl::StatusOr<double> TimeProgram(const Servers& servers, std::vector<std::string> command,
                                   const std::string& expected = "");

// The command line of `holdfastctl apply`, in batches if one revision cannot hold so many files.
std::vector<std::string> ApplyCommand(const Options& options, const Servers& servers,
                                      const std::string& prefix, const std::string& directory,
                                      uint32_t files);

// False, with a note that the part is skipped, if there is no holdfastctl.
bool HasHoldfastctl(const Options& options, const char* part, Turn& turn);

}  // namespace holdfast::bench
