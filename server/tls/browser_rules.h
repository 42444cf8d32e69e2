// Keeps web pages out of the store (TLS T8). A browser sends a page's requests wherever the page
// says, with its user's certificate and from inside its user's network. It names the page in Origin
// (CVE-2018-1098); a page whose own name was pointed at us shows in Host (CVE-2018-1099).
//
// Immutable. Threads: all.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "server/config/config.h"
#include "wire/http_message.h"

namespace holdfast::server {

class BrowserRules {
 public:
  explicit BrowserRules(const Config& config);

  // As MemberTls::Screen.
  std::optional<HttpResponse> Screen(
      const HttpRequest& request,
      std::vector<std::pair<std::string, std::string>>* answer_headers) const;

 private:
  bool Knows(std::string_view authority) const;

  // Programs have always been able to call a member without TLS by any name. There, the name is
  // checked only for browsers, unless --host-whitelist is given.
  const bool checks_every_host_;
  std::set<std::string> origins_;
  std::set<std::string> hosts_;
};

}  // namespace holdfast::server
