// The options that name an existing cluster and the credentials for it, as holdfastctl has them.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "bench/harness/options.h"

namespace holdfast::bench {

void AddEndpoints(CLI::App* app, Options& o);

// Completes the parsed options from --service-dir or the environment, and may prompt for a
// password. Returns a line for the user, which may be empty.
absl::StatusOr<std::string> FindExistingCluster(const CLI::App& command, Options& o);

}  // namespace holdfast::bench
