// The process's one address book, which listening and dialing share.
//
// Threads: all.
#pragma once

#include <sys/socket.h>

#include <vector>

#include "absl/status/statusor.h"
#include "base/address_book.h"
#include "wire/url.h"

namespace holdfast::server {

base::AddressBook& KnownHosts();

// The addresses of the URL's host, with its port. If addresses are remembered, this waits only
// briefly for DNS. Otherwise it blocks for as long as the lookup takes. Errors as base::LookUpHost.
absl::StatusOr<std::vector<sockaddr_storage>> SocketAddressesOf(const Url& url);

}  // namespace holdfast::server
