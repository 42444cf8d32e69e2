#include "server/tls/exposure.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <string_view>

namespace holdfast::server {
namespace {

std::string WarningOf(std::vector<Url> urls, std::string_view text) {
  std::erase_if(urls, [](const Url& url) { return url.IsLoopback(); });
  if (urls.empty()) return "";
  return fmt::format("any client that reaches {} {}", fmt::join(ToStrings(urls), " or "), text);
}

std::string WarningOfPeers(const Config& config) {
  std::vector<Url> urls = config.listen_peer_urls;
  if (!config.HasPeerTls()) {
    return WarningOf(
        urls,
        "can act as a member, and traffic between members is not encrypted: use https:// peer URLs "
        "(docs/run/tls.md), or allow only the other members to reach the peer port");
  }
  if (config.peer_tls.trusted_ca_file.empty()) {
    return WarningOf(urls,
                     "can act as a member, because --peer-auto-tls does not verify certificates: "
                     "use certificates from a CA (docs/run/tls.md), or allow only the other "
                     "members to reach the peer port");
  }
  std::erase_if(urls, [](const Url& url) { return url.tls; });
  return WarningOf(urls,
                   "can act as a member: certificates are required only on https:// URLs. Remove "
                   "the http:// URL once all members use https://");
}

}  // namespace

std::vector<Exposure> ExposuresOf(const Config& config, bool auth_enabled) {
  const bool certificates = config.ServesTls() && !config.client_tls.trusted_ca_file.empty();
  std::vector<Url> unchecked, plain;
  for (const auto* urls : {&config.listen_client_urls, &config.listen_client_http_urls}) {
    for (const Url& url : *urls) {
      if (!auth_enabled && (!url.tls || !certificates)) unchecked.push_back(url);
      if (auth_enabled && !url.tls) plain.push_back(url);
    }
  }
  return {
      {"clients_without_auth",
       WarningOf(unchecked,
                 certificates
                     ? "may read and write every key: client certificates are required only on "
                       "https:// URLs. Remove the http:// URL once all clients use https://"
                     : "may read and write every key: enable authentication (docs/run/auth.md), "
                       "use https:// with --client-cert-auth (docs/run/tls.md), or keep the port "
                       "inside a trusted network")},
      {"plain_passwords",
       WarningOf(plain, "sends passwords and tokens unencrypted: use https:// (docs/run/tls.md)")},
      {"plain_peers", WarningOfPeers(config)}};
}

}  // namespace holdfast::server
