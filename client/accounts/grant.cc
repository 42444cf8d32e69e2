#include "client/accounts/grant.h"

#include <algorithm>

#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "base/jwt.h"
#include "client/accounts/fields.h"
#include "client/accounts/names.h"
#include "holdfast/accounts.h"

namespace holdfast::internal {

std::string SessionClaims(const AccountGrant& grant, std::string_view prefix, absl::Time now) {
  nlohmann::json claims = {{"aud", prefix},
                           {"sub", grant.name},
                           {"iat", absl::ToUnixSeconds(now)},
                           {"exp", absl::ToUnixSeconds(grant.expires)},
                           {"scope", grant.scopes ? absl::StrJoin(*grant.scopes, " ") : ""},
                           {"stamp", grant.stamp}};
  if (!grant.key.empty()) claims["key"] = grant.key;
  return claims.dump();
}

absl::StatusOr<AccountGrant> GrantOfClaims(std::string_view claims, std::string_view prefix) {
  Fields fields(claims);
  for (const char* name : {"sub", "iat", "exp", "stamp"}) fields.Require(name);
  const auto time = [&](const char* name) {
    return absl::FromUnixSeconds(fields.Number(name).value_or(0));
  };
  const std::vector<std::string> scopes = absl::StrSplit(fields.Text("scope"), ' ');
  AccountGrant grant{.name = fields.Text("sub"),
                     .stamp = fields.Text("stamp"),
                     .key = fields.Text("key"),
                     .scopes = scopes,
                     .begins = std::max(time("iat"), time("nbf")),
                     .expires = time("exp")};
  if (fields.Text("aud") != prefix) fields.Fail("aud", "is not this prefix");
  if (grant.expires - time("iat") > Accounts::kSessionLifeMax) {
    fields.Fail("exp", "exceeds the maximum session lifetime");
  }
  if (!fields.error().empty()) return absl::UnauthenticatedError("the session: " + fields.error());
  return grant;
}

std::string SignerNamedBy(std::string_view token) {
  constexpr size_t kHeaderBytesMax = 512;  // The header is parsed before it is verified.
  const size_t dot = token.find('.');
  if (dot > kHeaderBytesMax) return "";
  Fields header(base::FromBase64Url(token.substr(0, dot)).value_or(""));
  const std::string id = header.Text("kid");
  return header.error().empty() && RecordIdError(id).empty() ? id : "";
}

}  // namespace holdfast::internal
