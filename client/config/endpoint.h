// One address of the store.
#pragma once

#include <bitset>
#include <cstddef>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"

namespace holdfast::internal {

// Of one client (ClientOptions::Validate), including those that it learns.
inline constexpr size_t kEndpointsMax = 32;
// Some of them, by their order in the client.
using EndpointFlags = std::bitset<kEndpointsMax>;

class HostAddress;
class TlsFiles;

struct Endpoint {
  std::string name;                                // "host:port", as error texts show it
  std::string target;                              // for gRPC; empty if the host is a name
  std::shared_ptr<TlsFiles> tls = nullptr;         // null: plain text
  std::shared_ptr<HostAddress> address = nullptr;  // null unless the host is a name

  // A default Endpoint stands for an unused index (client/reach/endpoint_list.h).
  bool is_vacant() const { return name.empty(); }
};

EndpointFlags VacanciesOf(const std::vector<Endpoint>& endpoints);

// Returns the name under which an endpoint is recorded in files, and compared with advertised URLs.
// Only the simulation replaces this, because each of its processes has other addresses for the same
// members.
extern std::string (*recorded_name_of)(const Endpoint& endpoint);

// Accepts "host:port", "1.2.3.4:port", "[v6]:port", each with or without "http://" or "https://",
// a trailing "/" and blanks around it; and "unix:PATH" or "unix://PATH". InvalidArgument with what
// is wrong and what to write. Without a scheme it speaks TLS if the options of `tls` are given;
// null is as if none were.
absl::StatusOr<Endpoint> ParseEndpoint(std::string_view text,
                                       const std::shared_ptr<TlsFiles>& tls = nullptr);

}  // namespace holdfast::internal
