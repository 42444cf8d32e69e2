#include "agent/serve/login_checks.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "base/log.h"
#include "base/percent.h"
#include "base/strings.h"
#include "base/user_text.h"

namespace holdfast::agent {
namespace {

server::HttpResponse LoginResponse(int status, const nlohmann::json& body,
                                   server::HttpHeaders headers = {}) {
  headers.emplace_back("Cache-Control", "no-store");
  return {.status = status,
          .content_type = "application/json",
          .body = body.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) + "\n",
          .headers = std::move(headers)};
}

server::HttpResponse LoginError(int status, const char* text, server::HttpHeaders headers = {}) {
  return LoginResponse(status, {{"error", text}}, std::move(headers));
}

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

}  // namespace

LoginChecks::LoginChecks(const AgentContext& agent, const std::string& prefix)
    : agent_(agent), mirror_(*agent.mirrors.Containing(KeySpan::OfPrefix(prefix))) {}

void LoginChecks::Handle(const server::HttpRequest& request, const Respond& respond) {
  Scopes required;
  for (const auto& [name, value] : request.query) {
    // A typing error or an empty variable must not drop a requirement.
    if ((name != "scope" && name != "cookie") || value.empty())
      return respond(LoginError(400, "the query may have only scope=NAME and cookie=NAME"));
    if (name == "scope") required.push_back(value);
  }
  const Accounts& accounts = *mirror_.accounts();
  const std::string_view header = request.Header("Authorization");
  if (header.empty() && request.HasQuery("cookie"))
    return respond(
        ResponseTo(accounts.CheckSession(CookieOf(request, request.Query("cookie"))), required));
  const absl::string_view scheme = base::ToAbsl(header.substr(0, header.find(' ')));
  const std::string_view secret = base::Trim(header.substr(scheme.size()));
  if (absl::EqualsIgnoreCase(scheme, "Bearer")) {
    auto who = accounts.CheckApiKey(secret);
    if (!who.ok() && std::ranges::count(secret, '.') == 2) who = accounts.CheckSession(secret);
    return respond(ResponseTo(who, required));
  }
  std::string pair;
  if (!absl::EqualsIgnoreCase(scheme, "Basic") ||
      !absl::Base64Unescape(base::ToAbsl(secret), &pair) || !absl::StrContains(pair, ':'))
    return respond(ResponseTo(absl::UnauthenticatedError(""), required));
  // Only the last address is from the caller. The others are what its client has claimed.
  const std::string_view addresses = request.Header("X-Forwarded-For");
  const std::string address(base::Trim(addresses.substr(addresses.rfind(',') + 1)));
  auto check = [this, pair = std::move(pair), address, required, respond] {
    respond(CheckPassword(pair, address, required));
    --waiting_;
  };
  if (++waiting_ <= kWaitingMax &&
      pool_.TryPost(std::move(check), address) == base::Pool::PostResult::kAccepted)
    return;
  --waiting_;
  ++agent_.logins.limited;
  respond(LoginError(503, "too many passwords are being checked", {{"Retry-After", "1"}}));
}

server::HttpResponse LoginChecks::CheckPassword(std::string_view pair, std::string_view address,
                                                const Scopes& required) {
  const std::string_view name = pair.substr(0, pair.find(':'));
  const std::string_view password = pair.substr(name.size() + 1);
  std::unique_lock lock(mutex_);
  const absl::Duration delay = limits_.Delay(name, address, agent_.runtime.Now());
  lock.unlock();
  if (delay > absl::ZeroDuration()) {
    ++agent_.logins.limited;
    return LoginError(429, "too many wrong passwords",
                      {{"Retry-After", std::to_string(absl::ToInt64Seconds(delay) + 1)}});
  }
  server::HttpResponse response =
      ResponseTo(mirror_.accounts()->CheckPassword(name, password), required);
  lock.lock();
  if (response.status == 401) limits_.AddFailure(name, password, address, agent_.runtime.Now());
  return response;
}

server::HttpResponse LoginChecks::ResponseTo(const absl::StatusOr<holdfast::Identity>& who,
                                             const Scopes& required) {
  // The error of a check reveals which names exist, so the response never depends on it.
  if (!who.ok() && !mirror_.impl().Snapshot().ok()) {
    ++agent_.logins.unavailable;
    return LoginError(503, "the accounts are missing or too old: see the agent's /readyz");
  }
  if (const auto left_out = absl::IsDataLoss(who.status()) ? warnings_.Allow() : std::nullopt)
    LOG_WARN("a login cannot be checked: {}{}", base::Message(who.status()),
             base::SuppressedSuffix(*left_out));
  const bool is_allowed = who.ok() && std::ranges::all_of(required, [&](const std::string& one) {
                            return who->Has(one);
                          });
  ++(is_allowed ? agent_.logins.allowed : agent_.logins.denied);
  if (!who.ok())
    return LoginError(401, "the credentials are missing or not valid",
                      {{"WWW-Authenticate", R"(Basic realm="login", charset="UTF-8")"}});
  if (!is_allowed) return LoginError(403, "a required scope is missing");
  std::string scopes;
  for (const std::string& scope : who->scopes)
    scopes += (scopes.empty() ? "" : " ") + AsHeaderText(scope);
  const absl::Duration age = absl::Ceil(who->fresh.MaxAge(), absl::Milliseconds(1));
  const bool has_age = age != absl::InfiniteDuration();
  const nlohmann::json age_ms =
      has_age ? nlohmann::json(absl::ToInt64Milliseconds(age)) : nlohmann::json();
  const std::string user = AsHeaderText(who->name);
  // The names without a hyphen are for proxies to pass on. PHP and CGI read a client's
  // Holdfast_User as Holdfast-User, and a proxy replaces only the latter.
  return LoginResponse(200,
                       {{"user", who->name},
                        {"scopes", who->scopes},
                        {"withheld_scopes", who->withheld_scopes},
                        {"age_ms", age_ms},
                        {"proof", ToString(who->fresh.proof())}},
                       {{"HoldfastUser", user},
                        {"HoldfastScopes", scopes},
                        {"Holdfast-User", user},
                        {"Holdfast-Scopes", scopes},
                        {"Holdfast-Age-Ms", has_age ? age_ms.dump() : "unknown"}});
}

}  // namespace holdfast::agent
