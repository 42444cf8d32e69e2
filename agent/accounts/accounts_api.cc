#include "agent/accounts/accounts_api.h"

#include <optional>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "absl/strings/match.h"
#include "agent/accounts/login_checks.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/accounts/digests.h"
#include "workers_kv/route.h"

namespace holdfast::agent {
namespace {

constexpr std::string_view kSessionPath = "/login/session";
constexpr std::string_view kWritesPath = "/accounts/";

LoginVerifier::Login LoginInBody(internal::Fields& fields) {
  using enum internal::CredentialKind;
  std::vector<LoginVerifier::Login> given;
  const auto read = [&](internal::CredentialKind kind, const char* field) {
    std::string secret = fields.Text(field);
    if (fields.Has(field)) given.push_back({kind, std::move(secret)});
  };
  read(kPassword, "password");
  read(kApiKey, "api_key");
  read(kSession, "session");
  std::string name = fields.Text("name");
  if (given.size() != 1 || fields.Has("name") != fields.Has("password")) {
    fields.Fail("name", R"(and "password" are needed, or else only "api_key" or only "session")");
    return {};
  }
  given.front().name = std::move(name);
  return std::move(given.front());
}

}  // namespace

// A binding of Workers KV may have a key with any of these names.
bool AccountsApi::Serves(const server::HttpRequest& request) {
  return (request.path == kLoginCheckPath || request.path == kSessionPath ||
          request.path.starts_with(kWritesPath)) &&
         !workers_kv::KvProtocolOf(request).has_value();
}

server::HttpResponse AccountsApi::NotOffered() {
  return AccountsError(
      404, R"(this listener has no accounts: mirror them with the policy "fail-closed", and name )"
           R"(their prefix in the listener's "accounts")");
}

AccountsApi::AccountsApi(const AgentContext& agent, const ListenerConfig& listener,
                         std::string_view token)
    : agent_(agent),
      listener_(listener),
      token_digest_(token.empty() ? "" : internal::Sha256Of({token})),
      accounts_(*agent.mirrors.Containing(KeySpan::OfPrefix(listener.accounts))->accounts()) {}

bool AccountsApi::HasToken(const server::HttpRequest& request) const {
  constexpr std::string_view kScheme = "Bearer ";
  const std::string_view header = request.Header("Authorization");
  return absl::StartsWithIgnoreCase(base::ToAbsl(header), base::ToAbsl(kScheme)) &&
         internal::SameSecret(internal::Sha256Of({base::Trim(header.substr(kScheme.size()))}),
                              token_digest_);
}

// The status 401 is only for the credential of a service's user, and never for the service's own.
void AccountsApi::Handle(const server::HttpRequest& request, const RespondToCaller& respond) {
  if (request.path == kLoginCheckPath) return ServeLoginCheck(agent_, verifier_, request, respond);
  const bool is_session = request.path == kSessionPath;
  if (!(is_session ? listener_.issues_sessions : listener_.writes_accounts)) {
    return respond(AccountsError(
        403, fmt::format(R"(this listener's "grants" in the agent's settings lack "{}")",
                         is_session ? "sessions" : "account-writes")));
  }
  if (!token_digest_.empty() && !HasToken(request)) {
    return respond(AccountsError(
        403, "send the secret of the listener's token_file as `Authorization: Bearer SECRET`"));
  }
  if (request.method != "POST") return respond(AccountsError(405, "use POST", {{"Allow", "POST"}}));
  if (!request.query.empty())
    return respond(AccountsError(400, "this call takes no query: put all into its JSON body"));
  is_session ? IssueSession(request, respond) : Write(request, respond);
}

void AccountsApi::IssueSession(const server::HttpRequest& request, const RespondToCaller& respond) {
  internal::Fields fields(request.body);
  LoginVerifier::Login login = LoginInBody(fields);
  const absl::Duration life = DurationIn(fields, "life", kSessionLifeDefault);
  std::optional<std::vector<std::string>> scopes = fields.Texts("scopes");
  if (!fields.Has("scopes")) scopes.reset();
  if (const absl::Status status = BodyStatus(fields); !status.ok())
    return respond(AccountsFailure(status));
  const auto admitted = [this, life, scopes, respond](holdfast::Identity who) {
    who.scopes = scopes.value_or(who.scopes);
    const absl::StatusOr<std::string> token = accounts_.IssueSession(who, life);
    // The response describes the login session, which may have less than was asked for.
    internal::CheckProgress progress;
    const absl::StatusOr<holdfast::Identity> session =
        token.ok() ? internal::CheckerOf(accounts_).Attempt(
                         {internal::CredentialKind::kSession, *token}, progress)
                   : token.status();
    ++(session.ok() ? agent_.logins.allowed : agent_.logins.unavailable);
    if (!session.ok()) return respond(AccountsFailure(session.status()));
    nlohmann::json body = IdentityAsJson(*session);
    body["session"] = *token;
    body["expires"] = absl::ToUnixSeconds(session->expires);
    respond(AccountsResponse(200, body));
  };
  verifier_.Verify(std::move(login), request, respond, admitted);
}

void AccountsApi::Write(const server::HttpRequest& request, const RespondToCaller& respond) {
  const absl::StatusOr<AccountWrite> write =
      ParseAccountWrite(std::string_view(request.path).substr(kWritesPath.size()), request.body);
  if (!write.ok()) return respond(AccountsFailure(write.status()));
  const std::optional<std::string>& password = write->old_password;
  if (!password.has_value()) return QueueWrite(*write, respond);
  const auto admitted = [this, write = *write, respond](const holdfast::Identity&) {
    ++agent_.logins.allowed;
    QueueWrite(write, respond);
  };
  verifier_.Verify({internal::CredentialKind::kPassword, *password, write->name}, request, respond,
                   admitted);
}

void AccountsApi::QueueWrite(const AccountWrite& write, const RespondToCaller& respond) {
  const auto busy = [] {
    return AccountsFailure(absl::UnavailableError(
        "too many writes of accounts are waiting for the cluster; nothing was written"));
  };
  auto job = [this, write, respond, busy, queued_at = agent_.runtime.Now()] {
    const absl::Duration waited = agent_.runtime.Now() - queued_at;
    if (waited > kQueueTimeMax) return respond(busy());
    AccountWriteOptions options = write.options;
    options.deadline -= waited;
    const absl::StatusOr<nlohmann::json> body = write.run(accounts_, options);
    respond(body.ok() ? AccountsResponse(200, *body) : AccountsFailure(body.status()));
  };
  const char* const queue = write.old_password.has_value() ? "passwords"
                            : write.is_revocation          ? "revocations"
                                                           : "others";
  if (writers_.TryPost(std::move(job), queue) != base::Pool::PostResult::kAccepted) respond(busy());
}

}  // namespace holdfast::agent
