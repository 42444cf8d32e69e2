#include "client/mirror/endpoint_aliases.h"

#include <chrono>
#include <future>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

#include <fmt/format.h>

#include "base/endpoint.h"
#include "client/config/endpoint.h"
#include "client/config/host_address.h"
#include "client/reach/address_file.h"

namespace holdfast::internal {
namespace {

// Limits the threads. It is enough for all of a client's endpoints, before and after a change.
constexpr size_t kLookupsMax = 2 * kEndpointsMax;

// Returns the host without the brackets of an IPv6 address, or "" for a unix socket.
std::string HostOfEndpoint(const std::string& endpoint) {
  const std::optional<base::EndpointParts> parts = base::SplitEndpoint(endpoint);
  if (!parts.has_value() || parts->port.find_first_not_of("0123456789") != std::string::npos)
    return "";
  const std::string_view host = parts->host;
  return std::string(host.starts_with('[') ? host.substr(1, host.size() - 2) : host);
}

}  // namespace

bool HasHostName(const std::string& endpoint) {
  const std::string host = HostOfEndpoint(endpoint);
  return !host.empty() && !base::IsNumericHost(host);
}

std::map<std::string, std::set<std::string>> AddressesOfEndpoints(
    const std::set<std::string>& endpoints, const std::string& dir, const AddressLookup& lookup) {
  const auto deadline =
      std::chrono::steady_clock::now() + absl::ToChronoNanoseconds(lookup.wait_max);
  std::map<std::string, std::future<base::HostAddresses>> lookups;
  for (const std::string& endpoint : endpoints) {
    if (!HasHostName(endpoint) || lookups.size() == kLookupsMax) continue;
    const auto result = std::make_shared<std::promise<base::HostAddresses>>();
    lookups[endpoint] = result->get_future();
    const absl::Status started =
        StartLookupThread([result, look_up = lookup.look_up, host = HostOfEndpoint(endpoint)] {
          result->set_value(look_up(host));
        });
    if (!started.ok()) result->set_value(started);
  }
  std::map<std::string, std::set<std::string>> addresses;
  for (const std::string& endpoint : endpoints) {
    base::HostAddresses found = absl::NotFoundError("");
    if (const auto running = lookups.find(endpoint); running != lookups.end()) {
      if (running->second.wait_until(deadline) == std::future_status::ready)
        found = running->second.get();
    } else if (const std::string host = HostOfEndpoint(endpoint); base::IsNumericHost(host)) {
      found = base::LookUpHost(host);  // An IPv6 address has several spellings.
    }
    if (const auto known = found.ok() ? std::nullopt : ReadAddressFile(dir, endpoint))
      found = std::vector{HostOfEndpoint(known->target.substr(known->target.find(':') + 1))};
    std::set<std::string>& of_endpoint = addresses[endpoint];
    for (const std::string& host : found.value_or(std::vector<std::string>()))
      of_endpoint.insert(
          fmt::format("{}{}", host, endpoint.substr(base::WithoutPort(endpoint).size())));
  }
  return addresses;
}

}  // namespace holdfast::internal
