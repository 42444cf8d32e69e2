// Ties the cache files of a directory to their cluster. A client that starts during an outage knows
// only its endpoints, so the file `endpoints` lists those with which each cluster has been used
// (docs/internals/disk-cache.md, "The cluster of a cache").
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "client/config/endpoint.h"
#include "client/mirror/endpoint_aliases.h"

namespace holdfast::internal {

// Records that a client with these endpoints uses the cluster of `incarnation`. A failure is
// ignored, because the next cache file fails in the same way and reports it.
void RecordCacheEndpoints(const std::string& dir, uint64_t incarnation,
                          const std::vector<Endpoint>& endpoints);

// Returns FailedPrecondition if that cluster has been used only with other endpoints. If none is
// spelled the same, this compares their addresses, and records the endpoint that matches.
absl::Status CheckCacheEndpoints(const std::string& dir, uint64_t incarnation,
                                 const std::vector<Endpoint>& endpoints,
                                 const AddressLookup& lookup = {});

struct CacheChoice {
  std::string dir;
  absl::Status notice = {};  // Why the client begins a cache beside another one, if it does.
};
// Returns the directory for the cache of `prefix` of the cluster at `endpoints`. That is `dir`
// itself for the first cluster, and a subdirectory for each further one.
CacheChoice ChooseCache(const std::string& dir, std::string_view prefix,
                        const std::vector<Endpoint>& endpoints, const AddressLookup& lookup = {});

}  // namespace holdfast::internal
