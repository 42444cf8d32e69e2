// Finds the caches that one directory has of a prefix. The first cluster that is used with the
// directory has its files there, and each further one in a subdirectory `cluster-HASH`
// (docs/internals/disk-cache.md, "The cluster of a cache").
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace holdfast::internal {

// Returns the path of the subdirectory for a cluster that was first reached at these endpoints.
std::string ClusterSubdirectory(const std::string& dir, std::string_view endpoints);
// Returns true if `name`, the last part of a path, is that of such a subdirectory.
bool IsClusterSubdirectory(std::string_view name);
// Returns the paths of the existing subdirectories of clusters in order, and then `dir` itself.
std::vector<std::string> ClusterDirectoriesOf(const std::string& dir);

struct ClusterCache {
  std::string dir;
  // Of the newest cache file. That cluster's client has also taken over the logs, so an older file
  // could lack a revocation.
  uint64_t incarnation = 0;
};
// Returns those of ClusterDirectoriesOf(dir) that have a readable cache file of `prefix`.
std::vector<ClusterCache> ClusterCachesIn(const std::string& dir, std::string_view prefix);

}  // namespace holdfast::internal
