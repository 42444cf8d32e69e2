// Implements the part of holdfast/account_records.h that creates records: new values, their keys
// and their JSON.
#include <nlohmann/json.hpp>

#include <fmt/format.h>

#include "absl/strings/escaping.h"
#include "base/check.h"
#include "base/jwt.h"
#include "base/password.h"
#include "client/accounts/digests.h"
#include "holdfast/account_records.h"

namespace holdfast::accounts {
namespace {

constexpr size_t kIdBytes = 8;
constexpr size_t kApiSecretBytes = 32;

// Ids are in hex, so that no command line mistakes one for an option.
std::string NewId() { return absl::BytesToHexString(internal::RandomBytes(kIdBytes)); }

std::string WithoutDefaults(const nlohmann::json& fields) {
  nlohmann::json set = nlohmann::json::object();
  for (const auto& [name, value] : fields.items()) {
    const bool empty = value.is_string() ? value.get<std::string>().empty() : value.empty();
    if (!empty && value != false) set[name] = value;
  }
  return set.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

// Each check builds several of these.
std::string PathOf(std::string_view prefix, std::string_view folder, std::string_view name) {
  std::string path;
  path.reserve(prefix.size() + folder.size() + name.size());
  path.append(prefix).append(folder).append(name);
  return path;
}

nlohmann::json OrNull(std::optional<int64_t> time) {
  return time.has_value() ? nlohmann::json(*time) : nlohmann::json();
}

}  // namespace

std::string UserPath(std::string_view prefix, std::string_view name) {
  return PathOf(prefix, "users/", name);
}
std::string FieldsPath(std::string_view prefix, std::string_view name) {
  return PathOf(prefix, "fields/", name);
}
std::string ApiKeyPath(std::string_view prefix, std::string_view id) {
  return PathOf(prefix, "keys/", id);
}
std::string SignerPath(std::string_view prefix, std::string_view id) {
  return PathOf(prefix, "signers/", id);
}
std::string RemovalPath(std::string_view prefix, std::string_view path) {
  if (path.starts_with(prefix)) path.remove_prefix(prefix.size());
  return fmt::format("{}removed/{}", prefix, path);
}
std::string SigningPrefixOf(std::string_view prefix) {
  if (prefix.ends_with('/')) prefix.remove_suffix(1);
  return fmt::format("{}-signing/", prefix);
}

absl::StatusOr<std::string> HashPassword(std::string_view password, int cost) {
  if (password.empty()) return absl::InvalidArgumentError("the password is empty");
  if (cost < base::kBcryptCostMin || cost > base::kImportedCostMax) {
    return absl::InvalidArgumentError(fmt::format("the cost must be from {} to {}, not {}",
                                                  base::kBcryptCostMin, base::kImportedCostMax,
                                                  cost));
  }
  return base::HashPassword(base::Secret(password), cost);
}

User NewUser() { return {.id = NewId()}; }

absl::StatusOr<User> NewUser(std::string_view password, int cost) {
  const absl::StatusOr<std::string> hash = HashPassword(password, cost);
  if (!hash.ok()) return hash.status();
  return User{.id = NewId(), .hash = *hash};
}

MadeApiKey NewApiKey(std::string_view name, const User& user) {
  const std::string id = NewId();
  const std::string secret = base::ToBase64Url(internal::RandomBytes(kApiSecretBytes));
  return {id,
          id + "." + secret,
          {.sha256 = internal::Sha256Hex({secret}),
           .user = std::string(name),
           .user_id = user.id,
           .scopes = user.scopes}};
}

MadeSigner NewSigner() {
  const std::string seed = internal::RandomBytes(base::JwtKey::kEd25519Bytes);
  const std::optional<base::JwtKey> key = base::JwtKey::Ed25519Private(seed);
  CHECK(key.has_value());
  return {NewId(), {.public_key = key->RawPublicKey()}, {seed}};
}

std::string ToJson(const User& user) {
  return WithoutDefaults({{"id", user.id},
                          {"hash", user.hash},
                          {"scopes", user.scopes},
                          {"fresh_scopes", user.fresh_scopes},
                          {"disabled", user.disabled},
                          {"sessions_after", OrNull(user.sessions_after)},
                          {"note", user.note}});
}

std::string ToJson(const UserFields& fields) {
  nlohmann::json record = {{"user_fields", fields.fields}};
  if (!fields.user_id.empty()) record["user_id"] = fields.user_id;
  return record.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

std::string ToJson(const ApiKey& key) {
  return WithoutDefaults({{"sha256", key.sha256},
                          {"user", key.user},
                          {"user_id", key.user_id},
                          {"scopes", key.scopes},
                          {"expires", OrNull(key.expires)},
                          {"note", key.note}});
}

std::string ToJson(const Signer& signer) {
  return WithoutDefaults({{"public_key", base::ToBase64Url(signer.public_key)},
                          {"from", OrNull(signer.from)},
                          {"until", OrNull(signer.until)}});
}

std::string ToJson(const SigningKey& key) {
  return WithoutDefaults({{"private_key", base::ToBase64Url(key.private_key)}});
}

}  // namespace holdfast::accounts
