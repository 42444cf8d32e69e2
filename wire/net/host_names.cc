#include "wire/net/host_names.h"

#include <netdb.h>

#include <cstring>
#include <string>

namespace holdfast::server {
namespace {

// A slower DNS response still updates the cache, and is used by the next attempt.
constexpr absl::Duration kDnsMaxWait = absl::Milliseconds(300);

}  // namespace

base::AddressBook& KnownHosts() {
  static auto* const book = new base::AddressBook();
  return *book;
}

absl::StatusOr<std::vector<sockaddr_storage>> SocketAddressesOf(const Url& url) {
  const base::HostAddresses hosts = KnownHosts().Resolve(url.host, kDnsMaxWait);
  if (!hosts.ok()) return hosts.status();
  addrinfo hints{};
  hints.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV;
  hints.ai_socktype = SOCK_STREAM;
  std::vector<sockaddr_storage> addresses;
  for (const std::string& host : *hosts) {
    addrinfo* found = nullptr;
    if (getaddrinfo(host.c_str(), std::to_string(url.port).c_str(), &hints, &found) != 0) continue;
    std::memcpy(&addresses.emplace_back(), found->ai_addr, found->ai_addrlen);
    freeaddrinfo(found);
  }
  if (addresses.empty()) return absl::NotFoundError("the name has no usable address");
  return addresses;
}

}  // namespace holdfast::server
