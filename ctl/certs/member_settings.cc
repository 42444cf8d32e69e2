#include "ctl/certs/member_settings.h"

#include <arpa/inet.h>

#include <algorithm>
#include <set>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "absl/strings/ascii.h"
#include "base/endpoint.h"
#include "base/user_text.h"
#include "protocol/site_agents.h"

namespace holdfast::ctl {
namespace {

constexpr size_t kDnsNameBytesMax = 253;

bool IsWordOf(std::string_view text, std::string_view punctuation) {
  return !text.empty() && absl::ascii_isalnum(text.front()) &&
         std::ranges::all_of(text, [&](char one) {
           return absl::ascii_isalnum(one) || punctuation.find(one) != std::string_view::npos;
         });
}

// Returns the host as DescribeCertificate will later read it from the certificate.
absl::StatusOr<std::string> CertifiedHost(std::string_view given) {
  const bool bracketed = given.starts_with('[') && given.ends_with(']');
  const std::string host(bracketed ? given.substr(1, given.size() - 2) : given);
  for (const int family : {AF_INET, AF_INET6}) {
    in6_addr address{};
    char text[INET6_ADDRSTRLEN];
    if (inet_pton(family, host.c_str(), &address) != 1) continue;
    if (IN6_IS_ADDR_UNSPECIFIED(&address)) {
      return absl::InvalidArgumentError(
          fmt::format("{} is not an address to which other machines can connect", host));
    }
    return inet_ntop(family, &address, text, sizeof text);
  }
  if (IsWordOf(given, ".-") && given.size() <= kDnsNameBytesMax && !given.ends_with('.') &&
      host.find("..") == host.npos && host.find_first_not_of("0123456789.") != host.npos) {
    return absl::AsciiStrToLower(host);
  }
  return absl::InvalidArgumentError(fmt::format(
      "\"{}\" is not an IP address or a DNS name; give the host without a scheme or a port",
      base::EscapeForMessage(given)));
}

bool HasIpv6Address(const PlannedMember& member) {
  return member.hosts.front().find(':') != std::string::npos;
}

std::string HttpsUrl(const PlannedMember& member, int port) {
  return HasIpv6Address(member) ? fmt::format("https://[{}]:{}", member.hosts.front(), port)
                                : fmt::format("https://{}:{}", member.hosts.front(), port);
}

}  // namespace

absl::Status CheckCertifiedName(std::string_view name) {
  if (IsWordOf(name, "._-@") && name.size() <= kCertifiedNameBytesMax) return absl::OkStatus();
  return absl::InvalidArgumentError(
      fmt::format("\"{}\" cannot be used as a name: use up to {} letters, digits and the "
                  "characters . _ - @, and start with a letter or a digit",
                  base::EscapeForMessage(name), kCertifiedNameBytesMax));
}

absl::StatusOr<PlannedMember> ParsePlannedMember(std::string_view text) {
  const size_t equals = text.find('=');
  PlannedMember member{std::string(text.substr(0, equals)), {}};
  if (absl::Status name = CheckCertifiedName(member.name); !name.ok()) return name;
  if (equals == std::string_view::npos) return member;
  if (text.find('=', equals + 1) != std::string_view::npos) {
    return absl::InvalidArgumentError("separate the members with spaces: a=HOST b=HOST c=HOST");
  }
  for (const std::string_view item : base::SplitCommaList(text.substr(equals + 1))) {
    const absl::StatusOr<std::string> host = CertifiedHost(item);
    if (!host.ok()) return host.status();
    member.hosts.push_back(*host);
  }
  if (member.hosts.empty() || member.hosts.size() > kCertifiedHostsMax) {
    return absl::InvalidArgumentError(
        fmt::format("member {} needs from 1 to {} hosts", member.name, kCertifiedHostsMax));
  }
  return member;
}

absl::StatusOr<std::string> SiteAgentUrlOf(std::string_view text) {
  const bool is_bare_ipv6 = !text.starts_with('[') && std::ranges::count(text, ':') > 1;
  const std::optional<base::EndpointParts> parts =
      is_bare_ipv6 || text.ends_with(']') ? std::nullopt : base::SplitEndpoint(text);
  const absl::StatusOr<std::string> host = CertifiedHost(parts.has_value() ? parts->host : text);
  const int port =
      parts.has_value() ? base::ParsePort(parts->port).value_or(0) : protocol::kSiteAgentPort;
  if (host.ok() && port != 0 && !text.starts_with("http:")) return HttpsUrl({"", {*host}}, port);
  return absl::InvalidArgumentError(
      fmt::format("\"{}\" is not the address of a site agent: write HOST or HOST:PORT",
                  base::EscapeForMessage(text)));
}

absl::Status CheckPlannedMembers(const std::vector<PlannedMember>& members) {
  std::set<std::string> names;
  std::set<std::string> hosts;
  for (const PlannedMember& member : members) {
    if (member.hosts.empty()) {
      return absl::InvalidArgumentError(
          fmt::format("{0} has no host: write each new member as NAME=HOST", member.name));
    }
    if (!names.insert(member.name).second) {
      return absl::InvalidArgumentError(fmt::format("two members are named {}", member.name));
    }
    if (!hosts.insert(member.hosts.front()).second) {
      return absl::InvalidArgumentError(fmt::format(
          "two members have the host {}; each needs a machine of its own", member.hosts.front()));
    }
  }
  return absl::OkStatus();
}

std::string ClientUrlOf(const PlannedMember& member) { return HttpsUrl(member, 2379); }

std::string PeerUrlOf(const PlannedMember& member) { return HttpsUrl(member, 2380); }

std::string InitialClusterOf(const std::vector<PlannedMember>& all) {
  std::vector<std::string> peers;
  peers.reserve(all.size());
  for (const PlannedMember& one : all) peers.push_back(one.name + "=" + PeerUrlOf(one));
  return fmt::format("{}", fmt::join(peers, ","));
}

std::string MemberSettings(const PlannedMember& member, const std::vector<PlannedMember>& all,
                           std::string_view token, bool joins) {
  return fmt::format(
      R"(# Written by `holdfastctl certs`. `holdfastd --help` lists all settings.
name = "{name}"
data-dir = "/var/lib/holdfast/data"

# The member listens on all addresses, because a cloud machine often does not hold its public one.
listen-client-urls = "https://{any}:2379"
advertise-client-urls = "{client_url}"
listen-peer-urls = "https://{any}:2380"
initial-advertise-peer-urls = "{peer_url}"
# Metrics and health checks. This port needs no certificate and serves no keys.
listen-metrics-urls = "http://127.0.0.1:2381"

initial-cluster = "{peers}"
initial-cluster-token = "{token}"
{start}

cert-file = "/etc/holdfast/server.crt"
key-file = "/etc/holdfast/server.key"
trusted-ca-file = "/etc/holdfast/client-ca.crt"
client-crl-file = "/etc/holdfast/client-ca.crl"
client-cert-auth = true

peer-cert-file = "/etc/holdfast/peer.crt"
peer-key-file = "/etc/holdfast/peer.key"
peer-trusted-ca-file = "/etc/holdfast/member-ca.crt"
peer-crl-file = "/etc/holdfast/member-ca.crl"
)",
      fmt::arg("name", member.name), fmt::arg("any", HasIpv6Address(member) ? "[::]" : "0.0.0.0"),
      fmt::arg("client_url", ClientUrlOf(member)), fmt::arg("peer_url", PeerUrlOf(member)),
      fmt::arg("peers", InitialClusterOf(all)), fmt::arg("token", token),
      fmt::arg("start", joins ? "initial-cluster-state = \"existing\""
                              : "# Enables authentication before the first client is served.\n"
                                "root-password-file = \"/etc/holdfast/root.password\""));
}

}  // namespace holdfast::ctl
