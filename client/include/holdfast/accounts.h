// Authenticates a service's own users by password, API key or login session. The checks use a
// mirror, which is an in-memory copy of the accounts' prefix, so they work while the cluster is
// unreachable. The prefix's policy says for how long.
//
// docs/internals/accounts.md has the rules (U1 to U9). To create the records, use `holdfastctl
// accounts` or holdfast/account_records.h.
//
//   // {"/accounts/", Policy::FailClosedAfter(absl::Hours(24)).ReducedAfter(absl::Minutes(5))}
//   // {"/accounts-signing/"}      only where sessions are issued
//   auto accounts = *Accounts::Open(client.get(), "/accounts/");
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

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "holdfast/freshness.h"

namespace holdfast {

class Accounts;
class Client;
namespace internal {
struct AccountGrant;
class MirrorImpl;
std::unique_ptr<Accounts> AccountsOn(MirrorImpl* mirror,
                                     const absl::StatusOr<MirrorImpl*>& signing);
}  // namespace internal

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

  // Returns true if `scope` is in `scopes`. A withheld scope does not count.
  bool Has(std::string_view scope) const;
};

struct AccountsOptions {
  // The prefix of the private keys that sign login sessions. It must be mirrored. If it is empty,
  // "/accounts/" uses "/accounts-signing/", provided that the client mirrors that.
  std::string signing_prefix = {};
};

// All methods are thread-safe, and work in a forked child. None uses the network.
class Accounts {
 public:
  static constexpr absl::Duration kSessionLifeMax = absl::Hours(30 * 24);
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

 private:
  friend std::unique_ptr<Accounts> internal::AccountsOn(
      internal::MirrorImpl* mirror, const absl::StatusOr<internal::MirrorImpl*>& signing);
  class Impl;
  explicit Accounts(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

}  // namespace holdfast
