// The agent's cache of what each auth token may read, as reported by the cluster (Agent A2). It
// also decides which of several results for a token applies.
//
// A store is one history of the cluster's data, and its incarnation is the id of that history. A
// restore or a forced recovery starts a new one. Results are kept separately for each era (see
// AuthEra), because the permissions of one store say nothing about the data of another. The store's
// auth version, a counter of changes to users and roles, shows whether a result is still current.
// While that version stays the same, a single poll by the agent renews all results.
//
// This code does no I/O and is not thread-safe.
#pragma once

#include <compare>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <optional>
#include <string>
#include <unordered_map>
#include <utility>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "agent/common/key_span.h"
#include "base/clock.h"
#include "client/common/claim.h"
#include "holdfast/access.pb.h"

namespace holdfast::agent {

// Beyond these limits, the least recently used token, or the token's oldest result, is evicted.
inline constexpr size_t kCachedTokensMax = 10'000;
inline constexpr size_t kErasPerTokenMax = 4;

// Returns OK if `permissions` allow reading `keys`. Otherwise returns the error that a member would
// return if its copy of them were `age` old. The age matters because a user or a role can limit how
// stale its permissions may be (Auth P1, O2, O3).
// REQUIRES: the intervals in `permissions` are sorted by their first key.
absl::Status MayRead(const v1::WhoAmIResponse& permissions, absl::Duration age,
                     const KeySpan& keys);
// The same with auth enabled, for a user with the age limit `max_age_ms`.
absl::Status MayRead(uint64_t max_age_ms, const v1::Readable& readable, absl::Duration age,
                     const KeySpan& keys);

// Returns the age that the claim proves at `now`, which is infinite without a proof.
absl::Duration ProvenAge(const internal::Claim& claim, const base::ClockSample& now);
// Returns true if data with this claim includes every change that the store had made at `time`.
bool IsProvenLater(const internal::Claim& claim, const base::ClockSample& time);

// Identifies one history of users and roles. A new era begins when the cluster gets a new
// incarnation, as after a restore, or when its auth version goes back.
struct AuthEra {
  uint64_t incarnation = 0;
  uint32_t rollbacks = 0;  // How many times the auth version was seen to go back.

  auto operator<=>(const AuthEra&) const = default;  // NOLINT(modernize-use-nullptr): no pointer
};

// The result of one WhoAmI query, which asks the cluster what a token may read.
struct AuthResult {
  v1::WhoAmIResponse permissions = {};
  // If not OK, the token is no longer valid and `permissions` is empty.
  absl::Status rejection = {};
  // Bounds how stale the result is, by a clock reading from before the query and the age that the
  // member reported (client/common/claim.h, Freshness 5).
  internal::Claim freshness = {};
  // When the result reached this process.
  base::ClockSample arrival = {};
  bool expires = false;  // The token can expire while the auth version stays the same.

  uint64_t version() const { return permissions.auth_version(); }  // 0 if unknown.
};

struct TokenEntry {
  std::string digest = {};                // The SHA-256 of the token.
  std::optional<std::string> token = {};  // Unset after a restart, until it is used again.
  std::map<AuthEra, AuthResult> results = {};
  // When a caller last used the token, and when the last query about it ended. Both are on the
  // clock of Runtime::Now().
  absl::Duration used_at = {};
  absl::Duration asked_at = -absl::InfiniteDuration();
};

class PermissionCache {
 public:
  // Receives each change that has to survive a restart. `result` is null if a result was removed.
  // `entry` is null if the change is to a store's auth version.
  using Listener =
      std::function<void(const TokenEntry* entry, const AuthEra& era, const AuthResult* result)>;
  explicit PermissionCache(Listener changed) : changed_(std::move(changed)) {}

  // Records the auth version from any result of this store. Returns the result's era.
  AuthEra RecordStore(uint64_t incarnation, const AuthResult& result);
  // Records a result for the token with the SHA-256 `digest`, unless a newer one is known. `era`
  // comes from RecordStore. A rejection of an unknown token is not cached. A new token evicts the
  // least recently used one if the cache is full.
  void RecordToken(const std::string& digest, const AuthEra& era, AuthResult result);
  // These two insert what an earlier agent process knew, without comparing it with existing
  // results. RestoreStore sets what StateOf returns, and RestoreToken returns the token's entry.
  void RestoreStore(const AuthEra& era, AuthResult result);
  TokenEntry& RestoreToken(const std::string& digest, const AuthEra& era, AuthResult result);
  // Removes the token's result for `era`, if there is one. Removing its last result destroys its
  // TokenEntry.
  void Forget(const std::string& digest, const AuthEra& era);

  // Returns the newest era of this store.
  AuthEra EraOf(uint64_t incarnation) const;
  // Returns the era's newest auth version, with the tightest known bound on its staleness. Returns
  // null if the store has never reported one.
  const AuthResult* StateOf(const AuthEra& era) const;
  // Both return null for an unknown token. Use also marks the entry as the most recently used.
  TokenEntry* Find(const std::string& digest);
  TokenEntry* Use(const std::string& digest);
  // All tokens, with the most recently used first. Do not insert or erase entries through it.
  std::list<TokenEntry>& entries() { return entries_; }
  // The result of StateOf for each era.
  const std::map<AuthEra, AuthResult>& stores() const { return stores_; }

  // Returns OK if `result` allows reading `keys` at the time `now`, which comes from
  // Runtime::Sample(). Otherwise returns the token's rejection, or the error of MayRead. `result`
  // is the token's result for `era`.
  absl::Status Authorize(const AuthEra& era, const AuthResult& result, const KeySpan& keys,
                         const base::ClockSample& now) const;

 private:
  const Listener changed_;
  std::list<TokenEntry> entries_;  // The most recently used entry comes first.
  std::unordered_map<std::string, std::list<TokenEntry>::iterator> by_digest_;
  std::map<AuthEra, AuthResult> stores_;  // `arrival` is when that version was first seen.
};

}  // namespace holdfast::agent
