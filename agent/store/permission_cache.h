// The agent's cache of what each auth token may read, as reported by the cluster (Agent A2). It
// also decides which of several results for a token applies.
//
// Results are kept separately for each era (see AuthEra), because the permissions of one store say
// nothing about the data of another. The store's auth version shows whether a result is still
// current. While that version stays the same, a single poll by the agent renews all results.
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
#include "agent/key_span.h"
#include "base/clock.h"
#include "client/common/claim.h"
#include "holdfast/access.pb.h"

namespace holdfast::agent {

inline constexpr size_t kReadersMax = 10'000;
inline constexpr size_t kErasPerReaderMax = 4;

// Returns OK if `permissions` allow reading `keys`. Otherwise returns the error that a member would
// return if its copy of them were `age` old (Auth P1, O2, O3).
// REQUIRES: the intervals in `permissions` are sorted by their first key.
absl::Status MayRead(const v1::WhoAmIResponse& rights, absl::Duration age, const KeySpan& keys);

// Identifies one history of users and roles. A new era begins when the cluster gets a new
// incarnation, as after a restore, or when its auth version goes back.
struct Era {
  uint64_t incarnation = 0;
  uint32_t rollbacks = 0;  // How many times the auth version was seen to go back.

  auto operator<=>(const Era&) const = default;  // NOLINT(modernize-use-nullptr): no pointer
};

// The result of one WhoAmI query to the cluster.
struct Said {
  v1::WhoAmIResponse rights = {};
  absl::Status refusal = {};  // If not OK, the token is no longer valid and `permissions` is empty.
  internal::Claim claim = {};  // Bounds how stale the result is (Freshness 5).
  base::ClockSample arrival = {};
  bool expires = false;  // The token can expire while the auth version stays the same.

  uint64_t version() const { return rights.auth_version(); }  // 0 if unknown.
};

struct Reader {
  std::string digest = {};  // The SHA-256 of the token.
  std::optional<std::string> token = {};  // Unset after a restart, until it is used again.
  std::map<Era, Said> answers = {};
  absl::Duration used_at = {};  // This and `asked_at` are on the clock of Runtime::Now().
  absl::Duration asked_at = -absl::InfiniteDuration();
};

class RightsTable {
 public:
  // Receives each change that has to survive a restart. `result` is null if a result was removed.
  // `entry` is null if the change is to a store's auth version.
  using Listener = std::function<void(const Reader* reader, const Era& era, const Said* said)>;
  explicit RightsTable(Listener changed) : changed_(std::move(changed)) {}

  // Records the auth version from any result of this store. Returns the result's era.
  Era NoteStore(uint64_t incarnation, const Said& said);
  // Records a result for a token, unless a newer one is known.
  void NoteReader(const std::string& digest, const Era& era, Said said);
  // These two insert what an earlier agent process knew, without comparing it with existing
  // results.
  void RestoreStore(const Era& era, Said said);
  Reader& RestoreReader(const std::string& digest, const Era& era, Said said);
  void Forget(const std::string& digest, const Era& era);

  // Returns the newest era of this store.
  Era EraOf(uint64_t incarnation) const;
  // Returns the era's newest auth version, with its best freshness proof. Returns null if the store
  // has never reported one.
  const Said* StateOf(const Era& era) const;
  // Both return null for an unknown token. Use also marks the entry as the most recently used.
  Reader* Find(const std::string& digest);
  Reader* Use(const std::string& digest);
  std::list<Reader>& readers() { return readers_; }
  const std::map<Era, Said>& stores() const { return stores_; }

  // Returns OK if `result` allows reading `keys` at the time `now`.
  absl::Status Judge(const Era& era, const Said& said, const KeySpan& keys,
                     const base::ClockSample& now) const;

 private:
  const Listener changed_;
  std::list<Reader> readers_;  // The most recently used entry comes first.
  std::unordered_map<std::string, std::list<Reader>::iterator> by_digest_;
  std::map<Era, Said> stores_;  // `arrival` is when that version was first seen.
};

}  // namespace holdfast::agent
