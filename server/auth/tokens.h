// Holdfast's own login tokens (Auth T1 to T5). They are signed with a key that all members share,
// so any member can issue or verify one without contacting the others. A restored cluster has no
// such key before its first leader, so until then each member signs with a key of its own.
//
// A token is "hf1." followed by the base64url encoding of these fields:
//
//   number of the signing key         4 bytes
//   user id                           8 bytes
//   password id                       8 bytes
//   time of issue                     8 bytes
//   random serial number              8 bytes
//   keyed hash of the password        8 bytes
//   HMAC-SHA256 of the fields above  16 bytes
//
// The password id is the auth revision at which the user's password was last set or its tokens were
// revoked. Times, including every `now_ms`, are logged time: the clock that the leader advances
// through the Raft log. Thread-safe.
#pragma once

#include <array>
#include <cstdint>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

#include "absl/container/flat_hash_map.h"
#include "absl/time/time.h"
#include "base/secret.h"
#include "server/rights/auth_tables.h"
#include "wire/net/caller.h"

namespace holdfast::server {

// The caller that a token identifies. Its kind is kBadToken if the token is invalid or has expired.
struct TokenCheckResult {
  Caller caller = {.kind = Caller::Kind::kBadToken};
  // True if the token refers to a key or password that the auth tables do not contain yet. `caller`
  // is then correct only if the tables are up to date (Auth T4).
  bool newer_than_tables = false;
};

class Tokens {
 public:
  // The cache keeps the most recently used tokens: at least about this many, and at most twice as
  // many.
  static constexpr size_t kCacheSize = 100'000;

  // A token expires `ttl` after it was issued or last used on this member, which has these ids.
  explicit Tokens(absl::Duration ttl, uint64_t cluster_id = 0, uint64_t member_id = 0);

  // Returns a new random signing key.
  static std::string NewKey();
  // Returns true if `text` has the prefix and the length of a token. It does not verify the token.
  static bool LooksLikeToken(std::string_view text);
  // Returns the token's random serial number in hexadecimal, or an empty string if `text` is not a
  // token. The number identifies the token in the audit log, and grants no access.
  static std::string SerialOf(std::string_view text);
  // Returns a new token. REQUIRES: `password` is the user's password.
  std::string Issue(const AuthTables& tables, const UserRecord& user, const base::Secret& password,
                    uint64_t now_ms) const;
  // Returns true if `token` was issued under the current key for `password`, and that is still the
  // user's password. A login with such a token can skip bcrypt (Auth L3).
  bool ProvesPassword(std::string_view token, const AuthTables& tables, const UserRecord& user,
                      const base::Secret& password) const;

  // Verifies the token's signature and TTL, and restarts the TTL on this member. CallerPermissions
  // checks whether the user and its password are still current.
  TokenCheckResult Check(std::string_view token, const AuthTables& tables, uint64_t now_ms);

 private:
  static constexpr size_t kTextBytes = 84;
  static constexpr size_t kShards = 16;  // Sharding also keeps each rehash short.

  struct Text {
    std::array<char, kTextBytes> bytes;
    bool operator==(const Text& other) const;  // Runs in constant time.
    template <class H>
    friend H AbslHashValue(H state, const Text& text) {
      return H::combine_contiguous(std::move(state), text.bytes.data(), text.bytes.size());
    }
  };
  struct CacheEntry {
    Caller caller;
    uint32_t key_number = 0;
    uint64_t used_ms = 0;
  };
  struct Shard {
    CacheEntry* Find(const Text& text);
    CacheEntry* Add(const Text& text, const CacheEntry& entry);

    std::mutex mutex;
    absl::flat_hash_map<Text, CacheEntry> recent;
    absl::flat_hash_map<Text, CacheEntry> older;  // Dropped when `recent` is full.
  };

  // Returns the signing key with this number, or an empty string if it is neither the current key
  // nor the previous one.
  std::string_view KeyFor(const AuthTables& tables, uint32_t number) const;

  const uint64_t ttl_ms_;
  // Two bytes of the cluster id and two of the member id. The serial numbers of the tokens that are
  // signed with `own_key_` begin with them.
  std::string issuer_;
  const std::string own_key_ = NewKey();  // It never leaves this process.
  std::array<Shard, kShards> shards_;
};

}  // namespace holdfast::server
