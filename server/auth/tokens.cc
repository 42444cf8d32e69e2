#include "server/auth/tokens.h"

#include <openssl/crypto.h>
#include <openssl/hmac.h>
#include <openssl/rand.h>

#include <algorithm>
#include <cstring>
#include <utility>

#include "absl/strings/escaping.h"
#include "base/check.h"
#include "base/strings.h"

namespace holdfast::server {
namespace {

constexpr std::string_view kTokenPrefix = "hf1.";
constexpr size_t kTokenKeyBytes = 32;
// The byte offsets of the fields in a decoded token.
constexpr size_t kUserAt = 4, kPasswordAt = 12, kIssuedAt = 20, kRandomAt = 28,
                 kPasswordProofAt = 36, kMacAt = 44, kTokenBytes = 60;
// The sizes of Tokens::issuer_ and of its first part.
constexpr size_t kIssuerBytes = 4, kIssuersClusterBytes = 2;
// The position of a character of the encoded token that holds bits of the HMAC.
constexpr size_t kShardCharIndex = 70;

std::string SecureRandomBytes(size_t count) {
  std::string bytes(count, '\0');
  CHECK(RAND_bytes(reinterpret_cast<unsigned char*>(bytes.data()), static_cast<int>(count)) == 1);
  return bytes;
}

// `purpose` separates the two uses of the key. A password proof, whose input ends with bytes that
// the caller chooses, can therefore never be a token's HMAC.
std::string KeyedHash(std::string_view key, char purpose, std::string_view head,
                      std::string_view tail, size_t bytes) {
  std::string input(1, purpose);
  input.append(head).append(tail);
  std::string hash(EVP_MAX_MD_SIZE, '\0');
  CHECK(HMAC(EVP_sha256(), key.data(), static_cast<int>(key.size()),
             reinterpret_cast<const unsigned char*>(input.data()), input.size(),
             reinterpret_cast<unsigned char*>(hash.data()), nullptr) != nullptr);
  base::Wipe(&input);
  hash.resize(bytes);
  return hash;
}

std::string PasswordProofFor(std::string_view key, std::string_view token,
                             const base::Secret& password) {
  return KeyedHash(key, 'p', token.substr(0, kPasswordProofAt), password.Reveal(),
                   kMacAt - kPasswordProofAt);
}

std::string MacFor(std::string_view key, std::string_view token) {
  return KeyedHash(key, 't', token.substr(0, kMacAt), "", kTokenBytes - kMacAt);
}

struct DecodedToken {
  static std::optional<DecodedToken> Of(std::string_view text) {
    DecodedToken token;
    if (!Tokens::LooksLikeToken(text) ||
        !absl::WebSafeBase64Unescape(base::ToAbsl(text.substr(kTokenPrefix.size())),
                                     &token.bytes) ||
        token.bytes.size() != kTokenBytes) {
      return std::nullopt;
    }
    return token;
  }
  uint32_t key_number() const { return base::ReadBigEndian32(bytes); }
  uint64_t Number(size_t at) const {
    return base::ReadBigEndian64(std::string_view(bytes).substr(at));
  }
  bool Has(size_t at, const std::string& part) const {
    return CRYPTO_memcmp(&bytes[at], part.data(), part.size()) == 0;
  }
  bool IsSignedBy(std::string_view key) const {
    return !key.empty() && Has(kMacAt, MacFor(key, bytes));
  }
  // Returns whether it claims to be from another member of the cluster in `issuer`.
  bool IsFromPeerOf(const std::string& issuer) const {
    return Has(kRandomAt, issuer.substr(0, kIssuersClusterBytes)) && !Has(kRandomAt, issuer);
  }
  // Whatever a token claims, it cannot have been issued after its key was replaced (Auth T7).
  uint64_t IssuedMs(const auth::v1::State& state) const {
    if (key_number() == state.token_key_number()) return Number(kIssuedAt);
    return std::min(Number(kIssuedAt), state.token_key_born_ms());
  }

  std::string bytes;
};

}  // namespace

Tokens::Tokens(absl::Duration ttl, uint64_t cluster_id, uint64_t member_id)
    : ttl_ms_(absl::ToInt64Milliseconds(ttl)) {
  base::AppendBigEndian32(issuer_, static_cast<uint32_t>(cluster_id << 16 | (member_id & 0xffff)));
}

std::string Tokens::NewKey() { return SecureRandomBytes(kTokenKeyBytes); }

bool Tokens::LooksLikeToken(std::string_view text) {
  return text.size() == kTextBytes && text.starts_with(kTokenPrefix);
}

std::string Tokens::SerialOf(std::string_view text) {
  const std::optional<DecodedToken> decoded = DecodedToken::Of(text);
  if (!decoded.has_value()) return "";
  return absl::BytesToHexString(decoded->bytes.substr(kRandomAt, kPasswordProofAt - kRandomAt));
}

std::string_view Tokens::KeyFor(const AuthTables& tables, uint32_t number) const {
  const uint32_t behind = tables.state.token_key_number() - number;
  if (behind > 1) return {};
  const std::string& shared =
      behind == 0 ? tables.state.token_key() : tables.state.previous_token_key();
  return shared.empty() ? own_key_ : shared;
}

std::string Tokens::Issue(const AuthTables& tables, const UserRecord& user,
                          const base::Secret& password, uint64_t now_ms) const {
  const std::string_view key = KeyFor(tables, tables.state.token_key_number());
  std::string bytes;
  base::AppendBigEndian32(bytes, tables.state.token_key_number());
  for (const uint64_t number : {user.id(), tables.PasswordId(user), now_ms}) {
    base::AppendBigEndian64(bytes, number);
  }
  bytes += SecureRandomBytes(kPasswordProofAt - kRandomAt);
  if (tables.lacks_token_key()) bytes.replace(kRandomAt, kIssuerBytes, issuer_);
  bytes += PasswordProofFor(key, bytes, password);
  bytes += MacFor(key, bytes);
  return std::string(kTokenPrefix) + absl::WebSafeBase64Escape(bytes);
}

bool Tokens::ProvesPassword(std::string_view token, const AuthTables& tables,
                            const UserRecord& user, const base::Secret& password) const {
  const std::optional<DecodedToken> decoded = DecodedToken::Of(token);
  const std::string_view key = KeyFor(tables, tables.state.token_key_number());
  return decoded.has_value() && decoded->IsSignedBy(key) && decoded->Number(kUserAt) == user.id() &&
         decoded->Number(kPasswordAt) == tables.PasswordId(user) &&
         decoded->Has(kPasswordProofAt, PasswordProofFor(key, decoded->bytes, password));
}

TokenCheckResult Tokens::Check(std::string_view token, const AuthTables& tables, uint64_t now_ms) {
  if (!LooksLikeToken(token)) return {};
  Text text;
  std::memcpy(text.bytes.data(), token.data(), kTextBytes);
  Shard& shard = shards_[static_cast<unsigned char>(token[kShardCharIndex]) % kShards];
  const std::lock_guard lock(shard.mutex);
  CacheEntry* entry = shard.Find(text);
  if (entry == nullptr) {
    const std::optional<DecodedToken> decoded = DecodedToken::Of(token);
    if (!decoded.has_value()) return {};
    if (!decoded->IsSignedBy(KeyFor(tables, decoded->key_number()))) {
      // Without a shared key, only the issuer can verify a token. If that is no other member of
      // this cluster, the client has to log in again.
      return {.newer_than_tables = tables.lacks_token_key()
                                       ? decoded->IsFromPeerOf(issuer_)
                                       : decoded->key_number() > tables.state.token_key_number()};
    }
    const Caller caller = {Caller::Kind::kUser, decoded->Number(kUserAt),
                           decoded->Number(kPasswordAt)};
    entry = shard.Add(text, {caller, decoded->key_number(), decoded->IssuedMs(tables.state)});
  }
  // Another thread may have cached the token while it had newer tables.
  if (entry->key_number > tables.state.token_key_number()) return {.newer_than_tables = true};
  if (entry->key_number + tables.state.rotations() < tables.state.token_key_number()) return {};
  if (now_ms >= entry->used_ms + ttl_ms_) return {};
  entry->used_ms = std::max(entry->used_ms, now_ms);
  return {entry->caller, entry->caller.password_id > tables.state.revision()};
}

// Compares in pieces of 16 bytes, which OpenSSL handles by words rather than by bytes. It skips the
// prefix, which all tokens share.
bool Tokens::Text::operator==(const Text& other) const {
  constexpr size_t kPiece = 16;
  static_assert((kTextBytes - kTokenPrefix.size()) % kPiece == 0);
  int differs = 0;
  for (size_t at = kTokenPrefix.size(); at < kTextBytes; at += kPiece) {
    differs |= CRYPTO_memcmp(&bytes[at], &other.bytes[at], kPiece);
  }
  return differs == 0;
}

Tokens::CacheEntry* Tokens::Shard::Find(const Text& text) {
  if (const auto it = recent.find(text); it != recent.end()) return &it->second;
  const auto it = older.find(text);
  return it == older.end() ? nullptr : Add(text, CacheEntry(it->second));
}

Tokens::CacheEntry* Tokens::Shard::Add(const Text& text, const CacheEntry& entry) {
  if (recent.size() >= kCacheSize / kShards) older = std::exchange(recent, {});
  return &recent.emplace(text, entry).first->second;
}

}  // namespace holdfast::server
