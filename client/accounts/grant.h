// AccountGrant describes what a verified password, API key or login session has established. This
// file also converts it to and from the JWT claims of a login session (docs/internals/accounts.md,
// Login sessions).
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
  std::string name = {};
  std::string stamp = {};   // A digest of the records that it was verified against (Accounts U5).
  std::string key = {};     // The id of the API key that it derives from, if any.
  std::string signer = {};  // The id of the signer, for a login session.
  std::optional<std::vector<std::string>> scopes = {};  // If set, only these may be granted.
  absl::Time begins = absl::InfinitePast();
  absl::Time expires = absl::InfiniteFuture();

  // The id of the Accounts object that verified it, and the time of that on the boot clock.
  uint64_t checker = 0;
  int64_t checked_ns = 0;
};

std::string SessionClaims(const AccountGrant& grant, std::string_view prefix, absl::Time now);
// Parses the claims of a token whose signature has been verified. Returns UNAUTHENTICATED if they
// are not a login session for this prefix.
absl::StatusOr<AccountGrant> GrantOfClaims(std::string_view claims, std::string_view prefix);
// Returns the signer id in a token's header, without verifying anything. Returns an empty string if
// the token is not a login session.
std::string SignerNamedBy(std::string_view token);

}  // namespace holdfast::internal
