// Starts real members for a test case.
#pragma once

#include <memory>

#include "bench/cluster/local_cluster.h"
#include "tests/scratch_dir.h"

namespace holdfast {

// The members' logs and data outlive the cluster, so that they are kept if the case fails later.
inline absl::StatusOr<std::unique_ptr<bench::LocalCluster>> StartTestCluster(
    bench::LocalClusterOptions options) {
  if (options.root.empty()) options.root = NewScratchDir();
  options.keep_files = true;
  return bench::LocalCluster::Start(options);
}

}  // namespace holdfast
