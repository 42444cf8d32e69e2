// Manages a service's own users, and authenticates them by password, API key or login session. The
// checks use a mirror, which is an in-memory copy of the accounts' prefix, so they work while the
// cluster is unreachable. The prefix's policy says for how long. The writes need a quorum.
//
// docs/use/accounts.md is the manual, and docs/internals/accounts.md has the rules.
//
//   // {"/accounts/", Policy::FailClosedAfter(absl::Hours(24)).ReducedAfter(absl::Minutes(5))}
//   // {"/accounts-signing/"}      only where sessions are issued
//   auto accounts = *Accounts::Open(client.get(), "/accounts/");
//   absl::Status added = accounts->AddUser("ann", password, {.scopes = {"read"}});
//   absl::StatusOr<Identity> who = accounts->CheckPassword("ann", password);
//   if (who.ok()) token = accounts->IssueSession(*who, absl::Hours(12));
//
// Grant access only if a check returns OK. Its errors are:
//   UNAUTHENTICATED      The credential is wrong, expired, revoked or disabled, or a fresh mirror
//                        does not have it.
//   UNAVAILABLE          A stale mirror does not have the credential, which may be newer than the
//                        mirror's data.
//   FAILED_PRECONDITION  The mirror is older than its policy allows.
//   DATA_LOSS            A record that the check needs is invalid (the message names the key and
//                        the cause), or the mirror has no data.
// The codes and messages are meant for the service's log. They contain no secret, but they reveal
// which names exist.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "holdfast/account_records.h"
#include "holdfast/freshness.h"
#include "holdfast/options.h"

namespace holdfast {

class Accounts;
class Client;
namespace internal {
class AccountChecker;
struct AccountGrant;
AccountChecker& CheckerOf(const Accounts& accounts);
}  // namespace internal

// The service's own fields of a user, by name. accounts::UserFields has their limits.
using AccountFields = std::map<std::string, std::string, std::less<>>;
// New values for some of them. A nullopt removes the field.
using FieldChanges = std::map<std::string, std::optional<std::string>, std::less<>>;

// A user who has passed a check, with the scopes as of that check. Keep it for only one request. A
// scope is the name of a permission, which the service defines.
struct Identity {
  std::string name = {};
  std::vector<std::string> scopes = {};  // Sorted.
  // The scopes that require fresh data, and that the user would have if the mirror were fresher
  // (Accounts U1).
  std::vector<std::string> withheld_scopes = {};
  absl::Time expires = absl::InfiniteFuture();  // When the API key or the login session expires.
  Freshness fresh = {};                         // The age of the data that the check used.
  // Whether the kernel reports the clock that `expires` was compared with as synchronized (Accounts
  // U3).
  bool clock_synchronized = false;
  // What the check has verified, for IssueSession. Only a check creates it.
  std::shared_ptr<const internal::AccountGrant> grant = nullptr;
  AccountFields fields = {};

  // Returns true if `scope` is in `scopes`. A withheld scope does not count.
  bool Has(std::string_view scope) const;
};

struct AccountsOptions {
  // The prefix of the private keys that sign login sessions. It must be mirrored. If it is empty,
  // "/accounts/" uses "/accounts-signing/", provided that the client mirrors that.
  std::string signing_prefix = {};
};

struct UserOptions {
  std::vector<std::string> scopes = {};
  std::vector<std::string> fresh_scopes = {};  // Granted only while the mirror is fresh.
  AccountFields fields = {};
  std::string note = {};     // A comment for operators, which no check returns.
  bool no_password = false;  // The user logs in only with API keys. The password must be empty.
};

// A list that is nullopt stays as it is.
struct ScopeChanges {
  std::optional<std::vector<std::string>> scopes = {};
  std::optional<std::vector<std::string>> fresh_scopes = {};
};

struct ApiKeyOptions {
  // The user must have each of them. The default is the user's scopes, without the fresh scopes.
  std::optional<std::vector<std::string>> scopes = {};
  absl::Duration life = absl::InfiniteDuration();  // From a second to Accounts::kKeyLifeMax.
  std::string note = {};
};

struct CreatedApiKey {
  std::string id;    // It is no secret, and names the key in RemoveApiKey.
  std::string text;  // "ID.SECRET", for CheckApiKey. It cannot be had again.
};

struct AccountWriteOptions {
  absl::Duration deadline = kDefaultDeadline;  // For all calls to the cluster together.
  std::string why = {};                        // The reason, which the store's history keeps.
  int cost = accounts::kCostDefault;           // The bcrypt cost of a new password, 4 to 16.
};

// All methods are thread-safe. The checks and IssueSession also work in a forked child.
class Accounts {
 public:
  static constexpr absl::Duration kSessionLifeMax = absl::Hours(30 * 24);
  static constexpr absl::Duration kKeyLifeMax = absl::Hours(100 * 365 * 24);
  // A login session is accepted this long before it begins and after it expires, because clocks
  // differ.
  static constexpr absl::Duration kClockGrace = absl::Seconds(60);
  // The maximum time from a check to the IssueSession that is based on it. It leaves time for a
  // second factor. After that, IssueSession returns UNAUTHENTICATED.
  static constexpr absl::Duration kIssueWithin = absl::Minutes(10);
  // If the mirror is older than this, a user's `fresh_scopes` go to Identity::withheld_scopes. The
  // policy's ReducedAfter, if set, replaces this limit.
  static constexpr absl::Duration kFreshScopesWithin = absl::Minutes(5);

  // Call this right after Client::Open. From then on, no guard of the policy holds back a change of
  // the mirror's own store (Accounts U4), and new data has no probation, the period in which a
  // crash is blamed on it (Accounts U8). `client` must outlive every call.
  //
  // Returns INVALID_ARGUMENT if a prefix does not end with '/'. Returns FAILED_PRECONDITION if the
  // client does not mirror exactly this prefix, or mirrors it with FailOpenAfter.
  static absl::StatusOr<std::unique_ptr<Accounts>> Open(Client* client, std::string_view prefix,
                                                        const AccountsOptions& options = {});
  ~Accounts();
  Accounts(const Accounts&) = delete;
  Accounts& operator=(const Accounts&) = delete;

  // A check that succeeds never waits for the network. Before one refuses a credential that a newer
  // record could make valid, it waits for a round trip to the cluster, so that a login right after
  // its write succeeds on every machine. It does not wait in an outage, in a callback of the
  // client, or while many refusals have used up the budget for that (Accounts U11).

  // Takes about 50 ms on the calling thread, whether or not the name exists. The result for a
  // correct password is cached.
  absl::StatusOr<Identity> CheckPassword(std::string_view name, std::string_view password) const;
  // `key` is the API key's whole text, "ID.SECRET".
  absl::StatusOr<Identity> CheckApiKey(std::string_view key) const;
  // `token` is a result of IssueSession.
  absl::StatusOr<Identity> CheckSession(std::string_view token) const;

  // Returns a login session token, which CheckSession accepts in any process that mirrors the
  // prefix. The token has no more scopes and no longer life than the credential that `who`
  // presented. Remove scopes from `who` for a narrower token. Errors:
  //   - Those of a check, because `who` is checked again.
  //   - INVALID_ARGUMENT if `who` does not come from a check of this object, or if `life` is not
  //     between 1 s and kSessionLifeMax.
  //   - FAILED_PRECONDITION if there is no signing key.
  absl::StatusOr<std::string> IssueSession(const Identity& who, absl::Duration life) const;

  // Each write takes effect once, in one transaction, and keeps what another client has changed
  // meanwhile (Accounts U12). It returns once this client's mirror has it. The errors are those of
  // holdfast/error.h, among them UNAVAILABLE without a quorum, and these:
  //   INVALID_ARGUMENT   A name, a password, a scope or a field is not allowed.
  //   NOT_FOUND          There is no such user or API key.
  //   DATA_LOSS          The user's record is invalid. RemoveUser still works.
  //   PERMISSION_DENIED  The cluster rejects this client's login, or does not let it write.
  // After an error for which MaybeCommitted is true, it is safe to repeat the call. Nothing was
  // written after any other error.

  // Returns ALREADY_EXISTS if the name is taken. A password has 1 to 72 bytes.
  absl::Status AddUser(std::string_view name, std::string_view password,
                       const UserOptions& user = {}, const AccountWriteOptions& options = {}) const;
  // These two end the user's login sessions. The first fails as CheckPassword does for the old one.
  absl::Status ChangePassword(std::string_view name, std::string_view old_password,
                              std::string_view new_password,
                              const AccountWriteOptions& options = {}) const;
  absl::Status ResetPassword(std::string_view name, std::string_view new_password,
                             const AccountWriteOptions& options = {}) const;
  absl::Status SetScopes(std::string_view name, const ScopeChanges& changes,
                         const AccountWriteOptions& options = {}) const;
  // The fields that `changes` does not name stay as they are.
  absl::Status SetFields(std::string_view name, const FieldChanges& changes,
                         const AccountWriteOptions& options = {}) const;
  // This ends the user's login sessions. The password and the API keys work again after EnableUser.
  absl::Status DisableUser(std::string_view name, const AccountWriteOptions& options = {}) const;
  absl::Status EnableUser(std::string_view name, const AccountWriteOptions& options = {}) const;
  absl::Status EndSessions(std::string_view name, const AccountWriteOptions& options = {}) const;
  // Removes the user's fields and API keys too.
  absl::Status RemoveUser(std::string_view name, const AccountWriteOptions& options = {}) const;
  // Returns FAILED_PRECONDITION if the user lacks one of the key's scopes.
  absl::StatusOr<CreatedApiKey> CreateApiKey(std::string_view name, const ApiKeyOptions& key = {},
                                             const AccountWriteOptions& options = {}) const;
  // `id` may also be the whole text of the key. Returns NOT_FOUND if the key is another user's.
  absl::Status RemoveApiKey(std::string_view name, std::string_view id,
                            const AccountWriteOptions& options = {}) const;

 private:
  friend internal::AccountChecker& internal::CheckerOf(const Accounts& accounts);
  class Impl;
  explicit Accounts(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

}  // namespace holdfast
