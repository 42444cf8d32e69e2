// What a password, an API key or a session has proven, and how a session carries it
// (docs/internals/accounts.md, Sessions).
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
  std::string stamp = {};   // of the records that it was proven against (Accounts U5)
  std::string key = {};     // the API key that it goes back to, if any
  std::string signer = {};  // if it is a session
  std::optional<std::vector<std::string>> scopes = {};  // at most these
  absl::Time begins = absl::InfinitePast();
  absl::Time expires = absl::InfiniteFuture();

  // Which Accounts checked it, and when, by the boot clock.
  uint64_t checker = 0;
  int64_t checked_ns = 0;
};

std::string SessionClaims(const AccountGrant& grant, std::string_view prefix, absl::Time now);
// Of claims whose signature holds. UNAUTHENTICATED: they are no session of this prefix.
absl::StatusOr<AccountGrant> GrantOfClaims(std::string_view claims, std::string_view prefix);
// The signer that a token names, unproven. Empty: it is no session.
std::string SignerNamedBy(std::string_view token);

}  // namespace holdfast::internal
