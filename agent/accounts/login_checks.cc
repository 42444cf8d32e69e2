#include "agent/accounts/login_checks.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "base/jwt.h"
#include "base/percent.h"
#include "base/strings.h"
#include "base/user_text.h"

namespace holdfast::agent {
namespace {

// Percent-encodes every byte that could be syntax in a header, or to a decoder.
std::string AsHeaderText(std::string_view text) { return base::PercentEncoded(text, "-._@:/"); }

std::string_view CookieOf(const server::HttpRequest& request, std::string_view name) {
  for (const auto& [header, list] : request.headers) {
    if (!absl::EqualsIgnoreCase(header, "Cookie")) continue;
    for (const absl::string_view item : absl::StrSplit(list, ';')) {
      const std::string_view cookie = base::Trim(base::ToStd(item));
      if (cookie.starts_with(name) && cookie.substr(name.size()).starts_with('='))
        return base::ToStd(absl::StripSuffix(
            absl::StripPrefix(base::ToAbsl(cookie.substr(name.size() + 1)), "\""), "\""));
    }
  }
  return {};
}

// Returns nullopt if the request has no credential.
std::optional<LoginVerifier::Login> LoginIn(const server::HttpRequest& request) {
  using enum internal::CredentialKind;
  const std::string_view header = request.Header("Authorization");
  if (header.empty() && request.HasQuery("cookie"))
    return LoginVerifier::Login{kSession, std::string(CookieOf(request, request.Query("cookie")))};
  const absl::string_view scheme = base::ToAbsl(header.substr(0, header.find(' ')));
  const std::string_view secret = base::Trim(header.substr(scheme.size()));
  if (absl::EqualsIgnoreCase(scheme, "Bearer")) {
    // The secret of a hand-written API key may contain a dot too, but no id begins like JSON.
    const bool is_session =
        std::ranges::count(secret, '.') == 2 &&
        base::FromBase64Url(secret.substr(0, secret.find('.'))).value_or("").starts_with('{');
    return LoginVerifier::Login{is_session ? kSession : kApiKey, std::string(secret)};
  }
  std::string pair;
  if (!absl::EqualsIgnoreCase(scheme, "Basic") ||
      !absl::Base64Unescape(base::ToAbsl(secret), &pair) || !pair.contains(':'))
    return std::nullopt;
  const size_t colon = pair.find(':');
  return LoginVerifier::Login{kPassword, pair.substr(colon + 1), pair.substr(0, colon)};
}

server::HttpResponse GrantedResponse(const holdfast::Identity& who) {
  std::string scopes;
  for (const std::string& scope : who.scopes)
    scopes += (scopes.empty() ? "" : " ") + AsHeaderText(scope);
  const nlohmann::json body = IdentityAsJson(who);
  const nlohmann::json& age_ms = body["age_ms"];
  const std::string user = AsHeaderText(who.name);
  // The names without a hyphen are for proxies to pass on. PHP and CGI read a client's
  // Holdfast_User as Holdfast-User, and a proxy replaces only the latter.
  return AccountsResponse(200, body,
                          {{"HoldfastUser", user},
                           {"HoldfastScopes", scopes},
                           {"Holdfast-User", user},
                           {"Holdfast-Scopes", scopes},
                           {"Holdfast-Age-Ms", age_ms.is_null() ? "unknown" : age_ms.dump()}});
}

}  // namespace

void ServeLoginCheck(const AgentContext& agent, LoginVerifier& verifier,
                     const server::HttpRequest& request, const RespondToCaller& respond) {
  std::vector<std::string> required;
  for (const auto& [name, value] : request.query) {
    // A typing error or an empty variable must not drop a requirement.
    if ((name != "scope" && name != "cookie") || value.empty())
      return respond(AccountsError(400, "the query may have only scope=NAME and cookie=NAME"));
    if (name == "scope") required.push_back(value);
  }
  const auto admitted = [&agent, required, respond](const holdfast::Identity& who) {
    const bool is_allowed =
        std::ranges::all_of(required, [&](const std::string& one) { return who.Has(one); });
    ++(is_allowed ? agent.logins.allowed : agent.logins.denied);
    respond(is_allowed ? GrantedResponse(who) : AccountsError(403, "a required scope is missing"));
  };
  // An empty API key is refused like any other credential.
  verifier.Verify(
      LoginIn(request).value_or(LoginVerifier::Login{internal::CredentialKind::kApiKey}), request,
      respond, admitted);
}

}  // namespace holdfast::agent
