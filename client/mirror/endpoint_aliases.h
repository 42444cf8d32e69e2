// Finds out whether two spellings of an endpoint, such as a name and an address, lead to the same
// member (docs/internals/disk-cache.md, "The cluster of a cache").
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>

#include "absl/time/time.h"
#include "base/address_book.h"

namespace holdfast::internal {

struct AddressLookup {
  std::function<base::HostAddresses(const std::string& host)> look_up = base::LookUpHost;
  // For all names together. DNS may be silent in an outage, and a start is waiting.
  absl::Duration wait_max = absl::Seconds(1);
};

// Returns true if the host of `endpoint`, a "host:port", is not a numeric address.
bool HasHostName(const std::string& endpoint);

// Returns the addresses of each of the `endpoints`, each as "IP:PORT". A name that does not resolve
// in time has the address that is remembered for it in `dir`, if any. Its lookup continues on a
// thread of its own, because it cannot be interrupted.
std::map<std::string, std::set<std::string>> AddressesOfEndpoints(
    const std::set<std::string>& endpoints, const std::string& dir, const AddressLookup& lookup);

}  // namespace holdfast::internal
