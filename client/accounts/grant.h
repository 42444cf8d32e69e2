// AccountGrant describes what a verified password, API key or login session has established. This
// file also converts it to and from the JWT claims of a login session (docs/internals/accounts.md,
// Login sessions). A login session is a token that a service issues to one of its users. A signer
// is the key pair that signs it, and a scope is a named permission.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"

namespace holdfast::internal {

struct AccountGrant {
  // The user's name.
  std::string name = {};
  // A digest of the records that it was verified against. The grant is revoked once their digest
  // differs, as after a password change (Accounts U5).
  std::string stamp = {};
  std::string key = {};     // The id of the API key that it derives from, if any.
  std::string signer = {};  // The id of the signer, for a login session.
  std::optional<std::vector<std::string>> scopes = {};  // If set, only these may be granted.
  // The period in which the grant is valid, by the wall clock.
  absl::Time begins = absl::InfinitePast();
  absl::Time expires = absl::InfiniteFuture();

  // The id of the Accounts object that verified it, and the time of that on the boot clock
  // (CLOCK_BOOTTIME).
  uint64_t checker = 0;
  int64_t checked_ns = 0;
};

// Returns the JSON claims of a login session for `grant` that is issued at `now`. `prefix`, the key
// prefix of the account records, becomes the audience.
std::string SessionClaims(const AccountGrant& grant, std::string_view prefix, absl::Time now);
// Parses the claims of a token whose signature has been verified. Returns UNAUTHENTICATED if they
// are not a login session for this prefix, or its lifetime exceeds Accounts::kSessionLifeMax (30
// days). It does not check whether the session has expired, and leaves `signer` empty.
absl::StatusOr<AccountGrant> GrantOfClaims(std::string_view claims, std::string_view prefix);
// Returns the signer id in a token's header, without verifying anything. Returns an empty string if
// the header is malformed or names no valid id.
std::string SignerNamedBy(std::string_view token);

}  // namespace holdfast::internal
