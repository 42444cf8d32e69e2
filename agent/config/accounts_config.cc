#include "agent/config/accounts_config.h"

#include <algorithm>
#include <cmath>
#include <vector>

#include <fmt/format.h>

#include "base/strings.h"
#include "base/user_text.h"
#include "client/accounts/names.h"
#include "client/config/named_file.h"
#include "holdfast/account_records.h"

namespace holdfast::agent {
namespace {

constexpr char kUsualAccounts[] = "/accounts/";
// That is 128 bits in base64, which no caller can guess.
constexpr size_t kTokenCharsMin = 22;
constexpr size_t kTokenFileBytesMax = size_t{1} << 20;

const Policy* PolicyOf(const ClientOptions& client, const std::string& prefix) {
  const auto found = std::ranges::find(client.prefixes, prefix, &PrefixOptions::prefix);
  return found != client.prefixes.end() ? &found->policy : nullptr;
}

bool CanHoldAccounts(const ClientOptions& client, const std::string& prefix) {
  const Policy* const policy = PolicyOf(client, prefix);
  return policy != nullptr && policy->rule() == Policy::Rule::kFailClosed &&
         internal::AccountPrefixesError(prefix, accounts::SigningPrefixOf(prefix)).empty();
}

void ParseGrants(internal::ConfigFields& fields, ListenerConfig& listener) {
  std::vector<std::string> grants;
  fields.Texts("grants", &grants);
  for (const std::string& grant : grants) {
    if (grant != "sessions" && grant != "account-writes")
      fields.Fail("grants", R"(can contain only "sessions" and "account-writes")");
  }
  listener.issues_sessions = std::ranges::contains(grants, "sessions");
  listener.writes_accounts = std::ranges::contains(grants, "account-writes");
  if (fields.Text("token_file", &listener.token_file)) {
    if (listener.token_file.empty()) fields.Fail("token_file", "is empty");
    if (grants.empty()) fields.Fail("token_file", R"(applies only to a listener with "grants")");
    if (listener.identity == Identity::kAgent && !listener.health_only) {
      fields.Fail("token_file", R"(protects nothing where every caller has the agent's identity: )"
                                R"(remove "identity", or name the callers in "allow_users")");
    }
  } else if (!grants.empty() && !listener.allow_users.has_value()) {
    fields.Fail("grants", R"(needs its callers named: give a unix socket "allow_users", or give )"
                          R"(any listener a "token_file" with a secret that they send)");
  }
}

}  // namespace

std::string DefaultAccountsOf(const ClientOptions& client) {
  if (!CanHoldAccounts(client, kUsualAccounts)) return "";
  const Policy& policy = *PolicyOf(client, kUsualAccounts);
  const bool has_guard = (policy.always_guards_deletes() && policy.hold_if_deletes() < 1) ||
                         std::isfinite(policy.hold_if_grows());
  return has_guard ? "" : kUsualAccounts;
}

void ParseAccountsAccess(internal::ConfigFields& fields, const std::string& serves,
                         const ClientOptions& client, ListenerConfig& listener) {
  if (serves != "all" && serves != "logins") {
    for (const char* name : {"accounts", "grants", "token_file"}) {
      if (fields.Exclude(name))
        fields.Fail(name, R"(applies only to a listener that serves "all" or "logins")");
    }
    return;
  }
  ParseGrants(fields, listener);
  listener.accounts = kUsualAccounts;
  if (!fields.Text("accounts", &listener.accounts) && serves == "all" &&
      !listener.issues_sessions && !listener.writes_accounts) {
    // A caller who may not read the accounts must not get to guess passwords by default either.
    listener.accounts = listener.by_token ? "" : DefaultAccountsOf(client);
    return;
  }
  if (!CanHoldAccounts(client, listener.accounts)) {
    fields.Fail("accounts",
                R"((by default "/accounts/") must be one of "prefixes", end with a slash, )"
                R"(and have the policy "fail-closed")");
  }
  const std::string signing = accounts::SigningPrefixOf(listener.accounts);
  const Policy* const policy = PolicyOf(client, signing);
  if (listener.issues_sessions && (policy == nullptr || policy->rule() == Policy::Rule::kFailOpen ||
                                   policy->rule() == Policy::Rule::kNeverStale)) {
    fields.Fail(
        "grants",
        fmt::format(R"(has "sessions", which needs the signing keys: add {0} to "prefixes", )"
                    R"(or repeat `holdfastctl service add` with --read {0})",
                    base::EscapeForMessage(signing)));
  }
}

absl::StatusOr<std::string> ReadCallerToken(const ListenerConfig& listener) {
  if (listener.token_file.empty()) return "";
  absl::StatusOr<std::string> text =
      internal::ReadNamedFile(listener.token_file, kTokenFileBytesMax, "a file with one secret");
  if (text.ok()) text = base::DecodeText(*text);
  if (text.ok()) {
    const std::string_view token = base::Trim(*text);
    const auto is_visible = [](char c) { return c > ' ' && c <= '~'; };
    if (token.size() >= kTokenCharsMin && std::ranges::all_of(token, is_visible))
      return std::string(token);
    text = absl::InvalidArgumentError(
        fmt::format("it must have one word of at least {} ASCII characters, such as the output of "
                    "`openssl rand -hex 32`",
                    kTokenCharsMin));
  }
  return absl::InvalidArgumentError(fmt::format("the token_file {} of the listener {}: {}",
                                                base::EscapeForMessage(listener.token_file),
                                                listener.Address(), base::Message(text.status())));
}

std::string DescribeAccountsAccess(const ListenerConfig& listener) {
  if (listener.accounts.empty()) return "";
  return fmt::format(", serves logins of {}{}{}{}", base::EscapeForMessage(listener.accounts),
                     listener.issues_sessions ? ", grants sessions" : "",
                     listener.writes_accounts ? ", grants account-writes" : "",
                     listener.token_file.empty() ? "" : " to callers with its token");
}

}  // namespace holdfast::agent
