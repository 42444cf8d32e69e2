#include "wire/net/url.h"

#include <arpa/inet.h>
#include <fmt/format.h>

#include <algorithm>

#include "absl/strings/match.h"
#include "base/endpoint.h"
#include "base/strings.h"
#include "base/user_text.h"

namespace holdfast::server {
namespace {

constexpr std::string_view kScheme = "http://";
constexpr std::string_view kTlsScheme = "https://";

absl::Status Bad(std::string_view text, std::string_view why) {
  return absl::InvalidArgumentError(fmt::format("'{}' {}", base::EscapeForMessage(text), why));
}

bool HasScheme(std::string_view text, std::string_view scheme) {
  return absl::StartsWithIgnoreCase(base::ToAbsl(text), base::ToAbsl(scheme));
}

absl::Status CheckScheme(std::string_view text) {
  if (text.empty()) return absl::InvalidArgumentError("there is nothing between two commas");
  if (HasScheme(text, kScheme) || HasScheme(text, kTlsScheme)) return absl::OkStatus();
  if (const size_t end = text.find("://"); end != std::string_view::npos) {
    return Bad(text, fmt::format("has the scheme '{}': only http:// and https:// are supported",
                                 base::EscapeForMessage(text.substr(0, end))));
  }
  const std::string whole = fmt::format("{}{}", kScheme, text);
  if (ParseUrl(whole).ok()) return Bad(text, "is not a URL: write " + whole);
  return Bad(text, "is not a URL: write http://HOST:PORT, for example http://10.0.0.1:2379");
}

}  // namespace

std::string Url::Address() const {
  return host.find(':') == std::string::npos ? fmt::format("{}:{}", host, port)
                                             : fmt::format("[{}]:{}", host, port);
}

std::string Url::ToString() const {
  return fmt::format("{}{}", tls ? kTlsScheme : kScheme, Address());
}

bool Url::IsWildcard() const {
  return host == "0.0.0.0" ||
         (host.find(':') != std::string::npos &&
          std::ranges::all_of(host, [](char c) { return c == ':' || c == '0'; }));
}

bool Url::IsLoopback() const {
  if (in_addr v4{}; inet_pton(AF_INET, host.c_str(), &v4) == 1) {
    return ntohl(v4.s_addr) >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET;
  }
  if (in6_addr v6{}; inet_pton(AF_INET6, host.c_str(), &v6) == 1) return IN6_IS_ADDR_LOOPBACK(&v6);
  return absl::EqualsIgnoreCase(host, "localhost");
}

bool Url::Overlaps(const Url& other) const {
  if (port == 0 || port != other.port) return false;
  if (host == other.host || IsWildcard() || other.IsWildcard()) return true;
  // Whether localhost is ::1 too differs from machine to machine.
  constexpr std::string_view kName = "localhost";
  constexpr std::string_view kAddress = "127.0.0.1";
  return (host == kName && other.host == kAddress) || (host == kAddress && other.host == kName);
}

absl::StatusOr<Url> ParseUrl(std::string_view text) {
  if (text.size() > kUrlBytesMax) {
    return Bad(text, fmt::format("is longer than {} bytes", kUrlBytesMax));
  }
  if (absl::Status scheme = CheckScheme(text); !scheme.ok()) return scheme;
  if (text.find_first_of(" \t\r\n;") != std::string_view::npos) {
    return Bad(text, "is more than one URL, or contains a space: separate URLs with commas");
  }
  Url url;
  url.tls = HasScheme(text, kTlsScheme);
  const std::string_view scheme = url.tls ? kTlsScheme : kScheme;
  std::string_view authority = text.substr(scheme.size());
  if (authority.ends_with('/')) authority.remove_suffix(1);
  if (authority.find_first_of("/?#@") != std::string_view::npos) {
    return Bad(
        text, fmt::format("has more than a host and a port: write {}HOST:PORT and nothing after it",
                          scheme));
  }
  const std::optional<base::EndpointParts> parts = base::SplitEndpoint(authority);
  if (!parts.has_value()) {
    return Bad(
        text, fmt::format("has no port: write {0}HOST:PORT, for example {0}10.0.0.1:2379", scheme));
  }
  url.host = base::ParseHost(parts->host).value_or("");
  if (url.host.empty()) {
    return Bad(text,
               "has no valid host: write a name, an IPv4 address, or an IPv6 address in "
               "brackets, as in http://[::1]:2379");
  }
  const std::optional<uint16_t> port = base::ParsePort(parts->port);
  if (!port.has_value()) {
    return Bad(text, fmt::format("has the port '{}': write a number from 1 to 65535",
                                 base::EscapeForMessage(parts->port)));
  }
  url.port = *port;
  return url;
}

absl::StatusOr<std::vector<Url>> ParseUrlList(std::string_view text) {
  std::vector<Url> urls;
  for (const std::string_view item : base::SplitCommaList(text)) {
    absl::StatusOr<Url> url = ParseUrl(item);
    if (!url.ok()) return url.status();
    // Port 0 means a port of its own each time.
    if (url->port != 0 && std::ranges::find(urls, *url) != urls.end()) {
      return Bad(url->ToString(), "appears twice in this list: write it once");
    }
    urls.push_back(*std::move(url));
  }
  if (urls.size() > kUrlsPerListMax) {
    return absl::InvalidArgumentError(
        fmt::format("{} URLs in one list: at most {} are allowed", urls.size(), kUrlsPerListMax));
  }
  return urls;
}

std::vector<std::string> ToStrings(const std::vector<Url>& urls) {
  std::vector<std::string> texts;
  texts.reserve(urls.size());
  for (const Url& url : urls) texts.push_back(url.ToString());
  return texts;
}

}  // namespace holdfast::server
