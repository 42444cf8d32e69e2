#include "server/tls/browser_rules.h"

#include <arpa/inet.h>
#include <fmt/format.h>

#include <algorithm>

#include "absl/strings/ascii.h"
#include "base/strings.h"
#include "workers_kv/route.h"

namespace holdfast::server {
namespace {

constexpr int kForbidden = 403;
constexpr char kPreflightSeconds[] = "600";
constexpr std::string_view kProbes[] = {"/health", "/livez", "/readyz", "/metrics", "/version"};

std::string AsciiLowered(std::string_view text) {
  return absl::AsciiStrToLower(base::ToAbsl(text));
}

std::string HostNameOf(std::string_view authority) {
  std::string_view name = authority.substr(0, authority.find(':'));
  if (name.ends_with('.')) name.remove_suffix(1);
  return AsciiLowered(name);
}

// Load balancers and metrics scrapers use host names that no member knows, and these paths reveal
// no keys.
bool IsProbe(const HttpRequest& request) {
  const std::string_view root = std::string_view(request.path).substr(0, request.path.find('/', 1));
  return (request.method == "GET" || request.method == "HEAD") &&
         std::ranges::count(kProbes, root) != 0;
}

// A plain HTTP request may have come through a proxy that terminates TLS. If the proxy has also
// replaced Host, only the browser's Sec-Fetch-Site header remains. No script can set it, and
// browsers send it only over HTTPS and to localhost, where an attacker's name cannot be pointed at
// the proxy.
bool IsOwnOrigin(const std::string& origin, const HttpRequest& request) {
  if (request.Header("Sec-Fetch-Site") == "same-origin") return true;
  const std::string host = AsciiLowered(request.Header("Host"));
  return origin == "https://" + host || (!request.tls && origin == "http://" + host);
}

HttpResponse Preflight(const HttpRequest& request) {
  HttpResponse response;
  const bool is_workers_kv = workers_kv::KvProtocolOf(request).has_value();
  response.headers = {
      {"Access-Control-Allow-Methods",
       is_workers_kv ? "GET, HEAD, POST, PUT, DELETE, OPTIONS" : "GET, HEAD, POST, OPTIONS"},
      {"Access-Control-Max-Age", kPreflightSeconds}};
  // Allows all requested headers, because any of them may be metadata of a call.
  const std::string_view asked = request.Header("Access-Control-Request-Headers");
  if (!asked.empty()) {
    response.headers.emplace_back("Access-Control-Allow-Headers",
                                  base::Printable(asked, asked.size()));
  }
  return response;
}

}  // namespace

BrowserRules::BrowserRules(const Config& config)
    : checks_every_host_(config.ServesTls() || !config.host_whitelist.empty()),
      origins_(config.cors.begin(), config.cors.end()),
      hosts_({"localhost"}) {
  for (const std::string& host : config.host_whitelist) hosts_.insert(HostNameOf(host));
  const auto add = [this](const std::vector<Url>& urls) {
    for (const Url& url : urls) {
      if (url.host.find(':') == std::string::npos) hosts_.insert(HostNameOf(url.host));
    }
  };
  add(config.ServedUrls());
  add(config.advertise_client_urls);
  for (const ClusterMember& member : config.initial_cluster) add(member.peer_urls);
}

bool BrowserRules::IsKnownHost(std::string_view authority) const {
  // A browser never omits Host, and brackets enclose an IPv6 address rather than a name.
  if (authority.empty() || authority.starts_with('[') || hosts_.contains("*")) return true;
  const std::string name = HostNameOf(authority);
  in_addr address{};
  return hosts_.contains(name) || inet_pton(AF_INET, name.c_str(), &address) == 1;
}

std::optional<HttpResponse> BrowserRules::CheckRequest(
    const HttpRequest& request,
    std::vector<std::pair<std::string, std::string>>* response_headers) const {
  if (auto refusal = workers_kv::RejectWithoutNamespace(request)) return refusal;
  // A browser sends Origin with every POST. A GET reaches the keys only through Workers KV.
  const bool is_workers_kv = workers_kv::KvProtocolOf(request).has_value();
  const std::string origin = AsciiLowered(request.Header("Origin"));
  // Over TLS, the browser has already checked the name against this member's certificate.
  const bool checks_host = !request.tls && (checks_every_host_ || !origin.empty() || is_workers_kv);
  const bool is_probe = !is_workers_kv && IsProbe(request);
  const bool exempt = is_probe || workers_kv::IsFromWorkerd(request);
  if (checks_host && !exempt && !IsKnownHost(request.Header("Host"))) {
    return PlainError(
        kForbidden,
        fmt::format("holdfast: this member is not known as '{}': add the name to --host-whitelist",
                    base::Printable(HostNameOf(request.Header("Host")))));
  }
  if (origin.empty() || IsOwnOrigin(origin, request)) return std::nullopt;
  if (origins_.contains(origin)) {
    response_headers->emplace_back("Access-Control-Allow-Origin", origin);
    // A client certificate counts as a credential.
    response_headers->emplace_back("Access-Control-Allow-Credentials", "true");
  } else if (origins_.contains("*")) {
    response_headers->emplace_back("Access-Control-Allow-Origin", "*");
  } else if (is_probe) {
    // Monitors and proxies may send an Origin. Without CORS headers, no page can read the response.
    return std::nullopt;
  } else {
    return PlainError(
        kForbidden,
        fmt::format(
            "holdfast: web pages from '{}' may not call this member: add the origin to --cors, or "
            "have your proxy pass on the Host header",
            base::Printable(origin)));
  }
  response_headers->emplace_back("Vary", "Origin");
  if (request.method == "OPTIONS") return Preflight(request);
  return std::nullopt;
}

}  // namespace holdfast::server
