// Signs and verifies JSON Web Tokens that are compatible with etcd's (Auth T6). They are configured
// with --auth-token=jwt,pub-key=FILE,priv-key=FILE,sign-method=METHOD,ttl=DURATION.
//
// Thread-safe. Times are wall-clock times, as is usual for JWTs. No error message contains a key.
#pragma once

#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "base/jwt.h"
#include "server/auth/fingerprints.h"

namespace holdfast::server {

class JwtTokens {
 public:
  static constexpr int64_t kTtlDefaultSeconds = 300;    // Applies without ttl=, as in etcd.
  static constexpr size_t kKeyFileBytesMax = 64 << 10;  // Open rejects a larger file.
  // No user has a longer name, so Verify rejects a token that has one.
  static constexpr size_t kUsernameBytesMax = 1024;
  // The most tokens in the cache of verified tokens.
  static constexpr size_t kCachedMax = 100'000;

  struct Claims {
    std::string username;
    // An auth revision, as in etcd. The token is rejected if the user's password has changed since.
    uint64_t revision = 0;
    int64_t expires_unix_s = 0;
    // The incarnation of the store that has issued it. Other issuers and earlier releases name
    // none.
    std::optional<uint64_t> incarnation = std::nullopt;
  };

  // Parses the flag and reads its key files. Returns null if the flag is "simple" or empty. An
  // InvalidArgument error says what to fix.
  static absl::StatusOr<std::unique_ptr<JwtTokens>> Open(std::string_view auth_token_flag);

  // Returns a value that changes when the content of the flag's key files changes. It logs nothing.
  static Fingerprint FingerprintOfKeys(std::string_view auth_token_flag);

  // Tokens that Sign returns expire after `ttl_s` seconds.
  JwtTokens(base::JwtKey key, int64_t ttl_s) : key_(std::move(key)), ttl_s_(ttl_s) {}

  // Returns false if there is only a public key.
  bool can_sign() const { return key_.can_sign(); }
  // Returns a new token, which takes about a millisecond with RSA. Fails with FailedPrecondition
  // unless can_sign(), and with InvalidArgument for a name that JSON cannot represent. `revision`
  // becomes Claims::revision. Pass the lowest one that is valid, AuthTables::PasswordId of the
  // user, so that a member that has missed changes to other users accepts the token too.
  absl::StatusOr<std::string> Sign(std::string_view username, uint64_t revision, int64_t now_unix_s,
                                   std::optional<uint64_t> incarnation = std::nullopt) const;
  // Returns nullopt if the token is not signed by this key, lacks one of the three claims, or is
  // not valid at `now_unix_s`. A valid signature is verified once and cached, so later uses of the
  // token cost one SHA-256.
  std::optional<Claims> Verify(std::string_view token, int64_t now_unix_s) const;

  size_t cache_size() const;

 private:
  struct Verified {
    Claims claims;
    int64_t not_before_unix_s = 0;
  };
  std::optional<Verified> FindOrParse(std::string_view token) const;
  std::optional<Verified> Parse(std::string_view token) const;

  const base::JwtKey key_;
  const int64_t ttl_s_;
  mutable std::mutex mutex_;
  mutable FingerprintCache<Verified> verified_{kCachedMax};
};

}  // namespace holdfast::server
