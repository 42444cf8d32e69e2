// A service's own users: passwords, API keys and sessions, checked against a mirrored prefix
// whether the store can be reached or not. The prefix's policy says for how long.
// docs/internals/accounts.md has the rules (U1 to U9); `holdfastctl accounts` and
// holdfast/account_records.h make the records.
//
//   // {"/accounts/", Policy::FailClosedAfter(absl::Hours(24)).ReducedAfter(absl::Minutes(5))}
//   // {"/accounts-signing/", Policy::FailStatic()}      only where sessions are issued
//   auto accounts = *Accounts::Open(client.get(), "/accounts/");
//   absl::StatusOr<Identity> who = accounts->CheckPassword("ann", password);
//   if (who.ok()) token = accounts->IssueSession(*who, absl::Hours(12));
//
// Only OK lets somebody in. The errors of a check:
//   UNAUTHENTICATED      wrong, expired, ended or disabled; or unknown to fresh data
//   UNAVAILABLE          unknown to a copy that is not fresh: it may be newer than the copy
//   FAILED_PRECONDITION  the copy is older than its policy allows
//   DATA_LOSS            a record that the check needs is bad (the text names key and cause), or
//                        the mirror has nothing
// Codes and texts are for the service's log: they hold no secret, but tell which names exist.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "holdfast/freshness.h"

namespace holdfast {

class Client;
namespace internal {
struct AccountGrant;
}  // namespace internal

// Who has passed a check, and what he may do as of that check. Keep it for one request.
struct Identity {
  std::string name = {};
  std::vector<std::string> scopes = {};  // sorted
  // Fresh scopes that he would have if the data were younger (U1).
  std::vector<std::string> withheld_scopes = {};
  absl::Time expires = absl::InfiniteFuture();  // of the API key or the session
  Freshness fresh = {};                         // of the data that let him in
  // Whether the kernel vouches for the clock that `expires` was compared with (U3).
  bool clock_synchronized = false;
  // What was proven, for IssueSession. Only a check makes one.
  std::shared_ptr<const internal::AccountGrant> grant = nullptr;

  bool Has(std::string_view scope) const;
};

struct AccountsOptions {
  // Where the private keys lie; it must be mirrored. Empty: "/accounts-signing/" for "/accounts/",
  // if the client mirrors that.
  std::string signing_prefix = {};
};

// Threads: all methods from any thread, and in a forked child. None uses the network.
class Accounts {
 public:
  static constexpr absl::Duration kSessionLifeMax = absl::Hours(30 * 24);
  static constexpr absl::Duration kClockGrace = absl::Seconds(60);
  // From a check to the IssueSession that rests on it: time for a second factor.
  static constexpr absl::Duration kIssueWithin = absl::Minutes(10);
  // Stands in for Policy::ReducedAfter where none is given.
  static constexpr absl::Duration kFreshScopesWithin = absl::Minutes(5);

  // Call it right after Client::Open: from then on the prefix has the guard of U4 and no probation
  // (U8). `client` outlives every call. INVALID_ARGUMENT: a prefix does not end with '/'.
  // FAILED_PRECONDITION: the client does not mirror exactly this prefix, or under FailOpenAfter.
  static absl::StatusOr<std::unique_ptr<Accounts>> Open(Client* client, std::string_view prefix,
                                                        const AccountsOptions& options = {});
  ~Accounts();
  Accounts(const Accounts&) = delete;
  Accounts& operator=(const Accounts&) = delete;

  // Some 50 ms of this thread, whether the name exists or not. A right password is remembered.
  absl::StatusOr<Identity> CheckPassword(std::string_view name, std::string_view password) const;
  absl::StatusOr<Identity> CheckApiKey(std::string_view key) const;
  absl::StatusOr<Identity> CheckSession(std::string_view token) const;

  // A token for CheckSession, in any process that mirrors the prefix. It has no more scopes and no
  // longer life than what `who` has shown; take scopes out of `who` for a narrower one. Errors:
  // those of a check, for `who` is judged again; INVALID_ARGUMENT if `who` is of no check of this
  // object, or `life` not from 1 s to kSessionLifeMax; FAILED_PRECONDITION without a signing key.
  absl::StatusOr<std::string> IssueSession(const Identity& who, absl::Duration life) const;

 private:
  class Impl;
  explicit Accounts(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

}  // namespace holdfast
