// Protects the store from malicious web pages, and implements CORS (TLS T8). A browser sends
// requests wherever a page tells it to, with its user's certificate and from inside its user's
// network. The Origin header reveals such a cross-site request (CVE-2018-1098), and the Host header
// reveals DNS rebinding (CVE-2018-1099).
//
// Immutable, and therefore thread-safe.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "server/config/config.h"
#include "wire/http/http_message.h"

namespace holdfast::server {

class BrowserRules {
 public:
  // Takes the allowed foreign origins from --cors. The allowed hosts are localhost, IP addresses,
  // those in --host-whitelist, and those in the member's client and metrics URLs and the initial
  // cluster's peer URLs.
  explicit BrowserRules(const Config& config);

  // Returns the response to send if the request is rejected or is a CORS preflight, and nullopt if
  // it may proceed. Headers appended to `response_headers` belong on the response in either case.
  std::optional<HttpResponse> CheckRequest(
      const HttpRequest& request,
      std::vector<std::pair<std::string, std::string>>* response_headers) const;

 private:
  bool IsKnownHost(std::string_view authority) const;

  // For compatibility, programs may call a member without TLS by any host name. Such a member
  // checks Host only for browsers and Workers KV, unless --host-whitelist is given.
  const bool checks_every_host_;
  std::set<std::string> origins_;
  std::set<std::string> hosts_;
};

}  // namespace holdfast::server
