// Resolves host names through one cache of DNS results, both for listening and for connecting.
//
// The functions in this file are thread-safe.
#pragma once

#include <sys/socket.h>

#include <vector>

#include "absl/status/statusor.h"
#include "base/address_book.h"
#include "wire/net/url.h"

namespace holdfast::server {

// Returns that cache, which the whole process shares and which is never destroyed.
base::AddressBook& KnownHosts();

// Resolves the URL's host, and returns its addresses with the URL's port. If addresses are cached,
// this waits only briefly for DNS. Otherwise it blocks for as long as the lookup takes. Returns
// ResourceExhausted if no file descriptors are left, and NotFound for any other failure.
absl::StatusOr<std::vector<sockaddr_storage>> SocketAddressesOf(const Url& url);

}  // namespace holdfast::server
