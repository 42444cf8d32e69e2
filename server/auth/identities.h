// Who is calling (Auth I1, I2), by a token of either kind or by a certificate; and the token that a
// login gets.
//
// Threads: all.
#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "server/apply/state_machine.h"
#include "server/auth/jwt_tokens.h"
#include "server/auth/tokens.h"
#include "server/rpc/member_context.h"
#include "wire/grpc/call_context.h"

namespace holdfast::server {

// Empty: the call has none.
std::string_view TokenOf(const CallContext& context);

class Identities {
 public:
  // After key files could not be used, even if they have not changed.
  static constexpr absl::Duration kOpenAgainAfter = absl::Minutes(1);

  struct Options {
    std::string auth_token = {};  // the flag
    absl::Duration token_ttl = absl::Hours(24);
    bool by_certificate = false;  // --client-cert-auth
  };
  Identities(const MemberContext& member, Options options);

  TokenVerdict Find(const CallContext& context, const AuthTables& tables);
  // REQUIRES: auth is on, and the password is the user's.
  absl::StatusOr<std::string> Issue(const AuthTables& tables, const UserRecord& user,
                                    const base::Secret& password);
  // Whether Issue signs by a private key, which takes too long for a port's loop.
  bool IssuesSlowly();
  // Takes the JWT keys from their files if those have changed and are usable (Auth T6).
  void ReloadJwtKeys();
  bool jwt_keys_failing() const { return jwt_keys_failing_; }

 private:
  // JWTs alone go by the date, as whoever else makes or checks them does.
  int64_t UnixSeconds() const { return absl::ToUnixSeconds(member_.runtime->WallTime()); }
  Caller ByCertificate(const CallContext& context, const AuthTables& tables) const;
  TokenVerdict ByJwt(std::string_view token, const AuthTables& tables);
  // Opens the flag's files at the first need: without auth it has no effect. Null: no JWTs.
  std::shared_ptr<const JwtTokens> Jwt();
  // REQUIRES: load_mutex_ is held.
  void LoadJwtKeys();

  const Options options_;
  const MemberContext member_;
  Tokens tokens_;
  std::mutex load_mutex_;  // Held while files are read, so that no call waits for a disk.
  std::optional<Fingerprint> jwt_keys_;  // Of the files when they were last tried.
  absl::Duration open_jwt_at_ = absl::InfiniteDuration();  // By the steady clock.
  std::atomic<bool> jwt_needed_ = false;
  std::atomic<bool> jwt_keys_failing_ = false;
  std::mutex jwt_mutex_;
  std::shared_ptr<const JwtTokens> jwt_;
};

}  // namespace holdfast::server
