#include "client/config/endpoint.h"

#include <arpa/inet.h>
#include <sys/un.h>

#include <optional>

#include <fmt/format.h>

#include "base/endpoint.h"
#include "base/percent.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/config/host_address.h"
#include "client/config/tls_files.h"

namespace holdfast::internal {
namespace {

absl::Status Bad(std::string_view text, std::string_view why) {
  return absl::InvalidArgumentError(
      fmt::format("endpoint \"{}\": {}; write it as host:port or http[s]://host:port, e.g. "
                  "10.0.0.1:2379, or as unix://PATH",
                  base::Printable(text), why));
}

// Who may use a unix socket is decided by the machine, so it never has TLS.
absl::StatusOr<Endpoint> ParseUnixEndpoint(std::string_view text, std::string_view path) {
  if (path.starts_with("//")) path.remove_prefix(2);
  if (path.empty() || path.size() >= sizeof(sockaddr_un::sun_path) ||
      !base::DescribeStrayCharacters(path).empty() || path.find_first_of("\"\\") != path.npos) {
    return Bad(text, fmt::format("a socket needs a plain path of less than {} bytes",
                                 sizeof(sockaddr_un::sun_path)));
  }
  return Endpoint{fmt::format("unix:{}", path), "unix:" + base::PercentEncoded(path, "")};
}

}  // namespace

std::string (*recorded_name_of)(const Endpoint&) = [](const Endpoint& one) { return one.name; };

EndpointFlags VacanciesOf(const std::vector<Endpoint>& endpoints) {
  EndpointFlags vacant;
  for (size_t i = 0; i < endpoints.size(); ++i) vacant[i] = endpoints[i].is_vacant();
  return vacant;
}

absl::StatusOr<Endpoint> ParseEndpoint(std::string_view text,
                                       const std::shared_ptr<TlsFiles>& tls) {
  const std::string_view trimmed = base::Trim(text);
  if (trimmed.empty()) return Bad(text, "it is empty");
  constexpr std::string_view kUnix = "unix:";
  // "unix:2379" is a host with its port.
  if (trimmed.starts_with(kUnix) &&
      trimmed.find_first_not_of("0123456789", kUnix.size()) != trimmed.npos) {
    return ParseUnixEndpoint(text, trimmed.substr(kUnix.size()));
  }
  const std::optional<base::EndpointParts> parts = base::SplitEndpoint(trimmed);
  if (!parts.has_value()) return Bad(text, "the port is missing");
  const auto& [scheme_tls, address, host, port] = *parts;
  const bool secure = scheme_tls.value_or(tls != nullptr && tls->options().given());
  const std::string bare(base::ParseHost(host).value_or(""));
  if (bare.empty()) return Bad(text, "the host is not a name or address");
  const int number = base::ParsePort(port).value_or(0);
  if (number == 0) return Bad(text, "the port is not a number from 1 to 65535");
  Endpoint endpoint{std::string(address), ""};
  in6_addr unused = {};
  if (inet_pton(bare.contains(':') ? AF_INET6 : AF_INET, bare.c_str(), &unused) == 1) {
    endpoint.target = TargetOf({bare}, number);
  } else {
    endpoint.address = std::make_shared<HostAddress>(bare, number);
  }
  if (secure) endpoint.tls = tls != nullptr ? tls : std::make_shared<TlsFiles>(TlsOptions());
  return endpoint;
}

}  // namespace holdfast::internal
