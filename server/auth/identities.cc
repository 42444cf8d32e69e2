#include "server/auth/identities.h"

#include <utility>

#include "absl/strings/match.h"
#include "base/log.h"
#include "base/strings.h"
#include "server/apply/session_table.h"

namespace holdfast::server {

std::string_view TokenOf(const CallContext& context) {
  constexpr std::string_view kScheme = "Bearer ";
  std::string_view token = context.Metadata("token").value_or("");
  if (token.empty()) token = context.Metadata("authorization").value_or("");
  if (absl::StartsWithIgnoreCase(base::ToAbsl(token), base::ToAbsl(kScheme))) {
    token.remove_prefix(kScheme.size());
  }
  return token;
}

// The time in the Raft log advances in steps, so the TTL is extended by one step. Otherwise a token
// could expire right after it was used.
Identities::Identities(const MemberContext& member, Options options)
    : options_(std::move(options)),
      member_(member),
      tokens_(options_.token_ttl + absl::Milliseconds(kSessionAdvanceMsMax), member.ids.cluster_id,
              member.ids.self.value) {}

TokenCheckResult Identities::Identify(const CallContext& context, const AuthTables& tables) {
  const Caller& relayed = context.caller();  // Already set for an internal call (Auth I3).
  if (relayed.kind == Caller::Kind::kUser || relayed.kind == Caller::Kind::kMember)
    return {relayed};
  const std::string_view token = TokenOf(context);
  if (token.empty()) return {ByCertificate(context, tables)};
  if (tables.enabled() && ended_tokens_.Contains(token)) return {};
  if (tables.enabled() && !Tokens::LooksLikeToken(token)) return ByJwt(token, tables);
  TokenCheckResult verdict = tokens_.Check(token, tables, member_.machine->logged_time_ms());
  // With auth disabled, a token identifies no user. It may still show that auth was just enabled.
  if (!tables.enabled()) verdict.caller = {};
  return verdict;
}

// Also identifies the user while auth is disabled. A client with a certificate has no login to
// repeat, and this lets it keep its streams when auth is enabled.
Caller Identities::ByCertificate(const CallContext& context, const AuthTables& tables) const {
  if (!options_.by_certificate || context.certificate_name().empty()) return {};
  const UserRecord* const user = tables.FindUser(context.certificate_name());
  if (user != nullptr) return {Caller::Kind::kUser, user->id()};
  return {tables.enabled() ? Caller::Kind::kUnknownCertificate : Caller::Kind::kAnonymous};
}

TokenCheckResult Identities::ByJwt(std::string_view token, const AuthTables& tables) {
  const std::shared_ptr<const JwtTokens> jwt = Jwt();
  const auto claims = jwt != nullptr ? jwt->Verify(token, UnixSeconds()) : std::nullopt;
  if (!claims.has_value()) return {};
  // The stores that come from one backup have the same auth revisions, and often the same key.
  if (claims->incarnation.has_value() && claims->incarnation != member_.machine->incarnation())
    return {};
  TokenCheckResult verdict = {.newer_than_tables = claims->revision > tables.state.revision()};
  const UserRecord* const user = tables.FindUser(claims->username);
  if (user != nullptr && claims->revision >= tables.PasswordId(*user)) {
    verdict.caller = {Caller::Kind::kUser, user->id(), tables.PasswordId(*user)};
  }
  return verdict;
}

bool Identities::IssuesSlowly() {
  const std::shared_ptr<const JwtTokens> jwt = Jwt();
  return jwt != nullptr && jwt->can_sign();
}

absl::StatusOr<std::string> Identities::Issue(const AuthTables& tables, const UserRecord& user,
                                              const base::Secret& password) {
  // The JWT carries the lowest valid auth revision, so that a member that has missed changes to
  // other users accepts it too.
  // A provisional store issues none, because another restore may have the same provisional id.
  const uint64_t store = member_.machine->served_store().incarnation;
  if (const std::shared_ptr<const JwtTokens> jwt = Jwt();
      jwt != nullptr && jwt->can_sign() && store == member_.machine->incarnation()) {
    return jwt->Sign(user.name(), tables.PasswordId(user), UnixSeconds(), store);
  }
  return tokens_.Issue(tables, user, password, member_.machine->logged_time_ms());
}

std::shared_ptr<const JwtTokens> Identities::Jwt() {
  if (!jwt_needed_) {
    const std::lock_guard loading(load_mutex_);
    LoadJwtKeys();
    jwt_needed_ = true;
  }
  const std::lock_guard lock(jwt_mutex_);
  return jwt_;
}

void Identities::ReloadJwtKeys() {
  const std::lock_guard loading(load_mutex_);
  if (jwt_needed_) LoadJwtKeys();
}

void Identities::LoadJwtKeys() {
  const Fingerprint keys = JwtTokens::FingerprintOfKeys(options_.auth_token);
  if (std::exchange(jwt_keys_fingerprint_, keys) == keys && member_.runtime->Now() < retry_jwt_at_)
    return;
  absl::StatusOr<std::unique_ptr<JwtTokens>> opened = JwtTokens::Open(options_.auth_token);
  jwt_keys_failing_ = !opened.ok();
  retry_jwt_at_ =
      opened.ok() ? absl::InfiniteDuration() : member_.runtime->Now() + kKeyRetryInterval;
  const std::lock_guard lock(jwt_mutex_);
  if (opened.ok()) {
    if (jwt_needed_) LOG_INFO("the JWT keys have changed, and are in use");
    jwt_ = *std::move(opened);
  } else if (jwt_ != nullptr) {
    LOG_ERROR("the last valid JWT keys remain in use, but only until a restart: {}",
              base::Message(opened.status()));
  } else {
    LOG_ERROR("JWTs are disabled on this member, which issues simple tokens instead: {}",
              base::Message(opened.status()));
  }
}

}  // namespace holdfast::server
