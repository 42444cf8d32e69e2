// AccountSnapshot gives one login check a view of the account records (users, API keys and session
// signers) at one revision. The records come from a mirror, the client's local copy of a key
// prefix. A signer is a key pair that signs login sessions. The snapshot looks up records, and
// decides what a caller with a verified secret is allowed.
//
// Every record is parsed and validated where it is used, because data from the disk cache, an
// operator's override file or the defaults (fallback values that the application supplies) passes
// through no other validation.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <tuple>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "client/accounts/grant.h"
#include "client/accounts/parse_memo.h"
#include "client/core/rejected_records.h"
#include "client/versions/version_store.h"
#include "holdfast/account_records.h"
#include "holdfast/accounts.h"
#include "holdfast/snapshot.h"

namespace holdfast::internal {

// The records that one credential depends on. `stamp` is a digest of them, which changes whenever
// the user's login sessions must end.
struct CredentialRecords {
  std::string name;  // The user's name.
  accounts::User user;
  // Set only if the credential is an API key, or derives from one.
  std::optional<accounts::ApiKey> key;
  std::string stamp;
  uint64_t user_created = 0;  // The create revision of the user's record.
};

// Caches of parsed records, which the login checks share.
using RecordMemos = std::tuple<ParseMemo<accounts::User>, ParseMemo<accounts::UserFields>,
                               ParseMemo<accounts::ApiKey>, ParseMemo<accounts::Signer>>;

// The methods return the errors that holdfast/accounts.h documents. A lookup returns
// UNAUTHENTICATED if the record is missing from recent data, UNAVAILABLE if it is missing from
// stale data or is in `withdrawn`, and DATA_LOSS if it is invalid. Data is recent if it is at most
// kFreshWithin (3 s) old and is not known to be superseded.
struct AccountSnapshot {
  std::string_view prefix;  // The key prefix of the records, such as "/accounts/".
  MirrorSnapshot records;
  Freshness fresh;     // How stale `records` may be.
  absl::Time now;      // The wall-clock time with which expiry times are compared.
  RecordMemos* memos;  // Must not be null.
  // An update that the mirror has rejected, if any. Its valid records take precedence over
  // `records`. So do its deletions and invalid records, unless a replaced store arrived with them.
  RejectedRecords newer = {};
  // Keys that cannot be used, because they have a change that is in neither `records` nor `newer`.
  // The empty key stands for all keys. May be null.
  std::shared_ptr<const WithdrawnKeys> withdrawn = nullptr;

  absl::StatusOr<CredentialRecords> FindUser(std::string_view name) const;
  absl::StatusOr<CredentialRecords> FindApiKey(std::string_view id) const;
  // Looks up the API key that `grant` derives from, or its user if there is no key. A grant is what
  // a verified password, API key or login session has established.
  absl::StatusOr<CredentialRecords> FindForGrant(const AccountGrant& grant) const;
  // Returns the service's own fields of the user, which most users lack.
  absl::StatusOr<AccountFields> FindFields(const CredentialRecords& credential) const;
  // Returns the signer with this id, or UNAUTHENTICATED if it is retired (its `until` has passed).
  absl::StatusOr<accounts::Signer> FindSigner(std::string_view id) const;

  // Checks that `grant` is still valid against `credential`, the result of FindForGrant, and
  // returns an Identity with its name, scopes (named permissions) and expiry. The user's fresh
  // scopes, which must not rest on old data, are granted only if `is_fresh` is true. The caller
  // computes it as fresh.Within(limit), where the limit is the mirror's Policy::ReducedAfter, or 5
  // minutes by default. Returns UNAUTHENTICATED if the user is disabled, or the grant is revoked,
  // expired or not valid yet.
  absl::StatusOr<Identity> Admit(const AccountGrant& grant, const CredentialRecords& credential,
                                 bool is_fresh) const;

  // Returns the most common bcrypt cost in a sample of the users, or accounts::kCostDefault (10) if
  // none of them has a password.
  int UsualCost() const;
  // Returns an UNAUTHENTICATED error, whose message includes the age of the data.
  absl::Status Deny(std::string_view why) const;
  // The same for a denial that a newer record could end. The status has the payload kProvisional.
  absl::Status DenyForNow(std::string_view why) const;
  static constexpr char kProvisional[] = "holdfast/provisional";
};

// Returns true if an API key or a record of fields was created for this user, and not for an
// earlier user with the same name. Hand-written records may have no ids, and then their create
// revisions decide. Those are `record_created` and `user_created`.
template <class Record>
bool BelongsToUser(const Record& record, uint64_t record_created, const accounts::User& user,
                   uint64_t user_created) {
  return record.user_id.empty() ? record_created >= user_created : record.user_id == user.id;
}

// Converts an optional expiry time. Returns InfiniteFuture if there is none.
absl::Time ExpiryTimeOf(std::optional<int64_t> unix_seconds);

}  // namespace holdfast::internal
