// etcd's JSON Web Tokens (Auth T6): --auth-token=jwt,pub-key=FILE,priv-key=FILE,sign-method=,ttl=.
//
// Threads: all. Times are the wall clock's, as everywhere with JWTs. No error shows a key.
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
  static constexpr int64_t kTtlDefaultSeconds = 300;  // etcd's
  static constexpr size_t kKeyFileBytesMax = 64 << 10;
  static constexpr size_t kUsernameBytesMax = 1024;  // no user has a longer one
  static constexpr size_t kRememberedMax = 100'000;

  struct Claims {
    std::string username;
    uint64_t revision = 0;
    int64_t expires_unix_s = 0;
  };

  // Reads the keys' files. Null for "simple" and for nothing. InvalidArgument says what to mend.
  static absl::StatusOr<std::unique_ptr<JwtTokens>> Open(std::string_view auth_token_flag);

  // Changes when the content of the flag's files does. It logs nothing.
  static Fingerprint FingerprintOfKeys(std::string_view auth_token_flag);

  JwtTokens(base::JwtKey key, int64_t ttl_s) : key_(std::move(key)), ttl_s_(ttl_s) {}

  bool can_sign() const { return key_.can_sign(); }
  // About a millisecond with RSA. FailedPrecondition unless can_sign(); InvalidArgument for a name
  // that JSON cannot hold.
  absl::StatusOr<std::string> Sign(std::string_view username, uint64_t revision,
                                   int64_t now_unix_s) const;
  // nullopt: not signed by this key, without one of the three claims, or not valid now. A good
  // token's signature is checked once; after that it costs one SHA-256.
  std::optional<Claims> Verify(std::string_view token, int64_t now_unix_s) const;

  size_t remembered() const;

 private:
  struct Verified {
    Claims claims;
    int64_t not_before_unix_s = 0;
  };
  std::optional<Verified> Recall(std::string_view token) const;
  std::optional<Verified> Read(std::string_view token) const;

  const base::JwtKey key_;
  const int64_t ttl_s_;
  mutable std::mutex mutex_;
  mutable RecentByFingerprint<Verified> verified_{kRememberedMax};
};

}  // namespace holdfast::server
