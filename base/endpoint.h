// Splits the address of a server into its parts, and checks them. Results point into the arguments.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

namespace holdfast::base {

struct EndpointParts {
  std::optional<bool> tls;   // Whether the scheme is https. nullopt if there is no scheme.
  std::string_view address;  // "host:port"
  std::string_view host;     // An IPv6 address keeps its brackets.
  std::string_view port;
};

// Accepts "host:port" with an optional "http://" or "https://" in any case, and an optional
// trailing "/". Returns nullopt if there is no port. It checks neither the host nor the port.
std::optional<EndpointParts> SplitEndpoint(std::string_view text);

// Returns what stands before the port of "host:port", or all of an address that has none.
std::string_view WithoutPort(std::string_view address);

// Accepts a name, an IPv4 address, or an IPv6 address in brackets, which it removes. It rejects
// only what plainly is none of these.
std::optional<std::string_view> ParseHost(std::string_view host);

// Accepts a decimal number from 0 to 65535.
std::optional<uint16_t> ParsePort(std::string_view port);

}  // namespace holdfast::base
