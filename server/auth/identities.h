// Identifies the caller of an RPC by a Holdfast token, a JWT or a client certificate (Auth I1, I2),
// and issues tokens for successful logins.
//
// Thread-safe.
#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "server/apply/state_machine.h"
#include "server/auth/ended_tokens.h"
#include "server/auth/jwt_tokens.h"
#include "server/auth/tokens.h"
#include "server/rpc/member_context.h"
#include "wire/grpc/call_context.h"

namespace holdfast::server {

// Returns the token in the call's `token` or `authorization` metadata, without a leading "Bearer ".
// Returns an empty string if there is none.
std::string_view TokenOf(const CallContext& context);

class Identities {
 public:
  // Unusable JWT key files are tried again after this time, even if they have not changed.
  static constexpr absl::Duration kKeyRetryInterval = absl::Minutes(1);

  struct Options {
    // The value of --auth-token: "simple" or empty for Holdfast tokens, or "jwt," followed by
    // options.
    std::string auth_token = {};
    // A Holdfast token expires once it has gone unused for this long.
    absl::Duration token_ttl = absl::Hours(24);
    bool by_certificate = false;  // The value of --client-cert-auth.
  };
  Identities(const MemberContext& member, Options options);

  // Returns the caller of the RPC according to `tables`. If the result has `newer_than_tables`, the
  // token may be too new for `tables`: catch up with the leader and call this again. It does not
  // check any permissions. A token takes precedence over a certificate, and a call with neither is
  // anonymous. An invalid token yields a caller of kind kBadToken while auth is enabled. Holdfast
  // tokens are the signed tokens of tokens.h, which replace etcd's simple tokens.
  TokenCheckResult Identify(const CallContext& context, const AuthTables& tables);
  // Returns a JWT if this member has a key to sign one, and a Holdfast token otherwise. It fails
  // only if the JWT cannot be signed.
  // REQUIRES: auth is enabled, and `password` is the user's password.
  absl::StatusOr<std::string> Issue(const AuthTables& tables, const UserRecord& user,
                                    const base::Secret& password);
  // Returns true if Issue signs with a private key, which is too slow to run on an event loop.
  bool IssuesSlowly();
  // Reloads the JWT keys if their files have changed and are usable (Auth T6). The owner must call
  // this periodically.
  void ReloadJwtKeys();
  // Returns true if the last attempt to load the JWT keys failed. Keys that were loaded earlier
  // stay in use.
  bool jwt_keys_failing() const { return jwt_keys_failing_; }
  const Tokens& tokens() const { return tokens_; }
  EndedTokens* ended_tokens() { return &ended_tokens_; }

 private:
  // Only JWTs use the wall clock, because other programs that issue or verify them do.
  int64_t UnixSeconds() const { return absl::ToUnixSeconds(member_.runtime->WallTime()); }
  Caller ByCertificate(const CallContext& context, const AuthTables& tables) const;
  TokenCheckResult ByJwt(std::string_view token, const AuthTables& tables);
  // Returns null if JWTs are not in use. Opens the key files on first use, so that --auth-token has
  // no effect while auth is disabled.
  std::shared_ptr<const JwtTokens> Jwt();
  // REQUIRES: load_mutex_ is held.
  void LoadJwtKeys();

  const Options options_;
  const MemberContext member_;
  Tokens tokens_;
  EndedTokens ended_tokens_{member_};
  // Held while the key files are read. It is separate so that no call waits for the disk.
  std::mutex load_mutex_;
  // The fingerprint of the key files at the last attempt to load them.
  std::optional<Fingerprint> jwt_keys_fingerprint_;
  // The time of the next retry, on the steady clock.
  absl::Duration retry_jwt_at_ = absl::InfiniteDuration();
  std::atomic<bool> jwt_needed_ = false;
  std::atomic<bool> jwt_keys_failing_ = false;
  std::mutex jwt_mutex_;
  std::shared_ptr<const JwtTokens> jwt_;
};

}  // namespace holdfast::server
