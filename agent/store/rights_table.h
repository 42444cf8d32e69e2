// What the store has said that tokens may read (Agent A2), and which of its answers counts.
//
// Answers are kept apart by era, because one store's permissions say nothing about another's data.
// The store's auth version tells whether an answer is still current: while it stays the same, one
// question by the agent renews all answers.
//
// Pure. Threads: one at a time.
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

// OK, or what a member would say whose rights are these and so old (Auth P1, O2, O3).
// REQUIRES: the intervals are in the order of their beginnings.
absl::Status MayRead(const v1::WhoAmIResponse& rights, absl::Duration age, const KeySpan& keys);

// One history of users and roles.
struct Era {
  uint64_t incarnation = 0;
  uint32_t rollbacks = 0;  // How often its auth version was seen to go back.

  auto operator<=>(const Era&) const = default;  // NOLINT(modernize-use-nullptr): no pointer
};

// One answer of the store.
struct Said {
  v1::WhoAmIResponse rights = {};
  absl::Status refusal = {};   // Not OK: the token is no longer valid, and `rights` is empty.
  internal::Claim claim = {};  // Freshness 5
  base::ClockSample arrival = {};
  bool expires = false;  // The token can end while the auth version stays the same.

  uint64_t version() const { return rights.auth_version(); }  // 0: unknown
};

struct Reader {
  std::string digest = {};                // of the token
  std::optional<std::string> token = {};  // Absent after a restart, until it is used again.
  std::map<Era, Said> answers = {};
  absl::Duration used_at = {};  // By Runtime::Now(), as the next is.
  absl::Duration asked_at = -absl::InfiniteDuration();
};

class RightsTable {
 public:
  // Hears of what a restart must not lose. `said` is null if the answer is forgotten, and `reader`
  // is null for the state of a store.
  using Listener = std::function<void(const Reader* reader, const Era& era, const Said* said)>;
  explicit RightsTable(Listener changed) : changed_(std::move(changed)) {}

  // Takes the auth version from any answer of this store. Returns the answer's era.
  Era NoteStore(uint64_t incarnation, const Said& said);
  // Takes an answer about a token, unless a newer one is known.
  void NoteReader(const std::string& digest, const Era& era, Said said);
  // These two take what an earlier process knew, as it is.
  void RestoreStore(const Era& era, Said said);
  Reader& RestoreReader(const std::string& digest, const Era& era, Said said);
  void Forget(const std::string& digest, const Era& era);

  // The newest era of this store.
  Era EraOf(uint64_t incarnation) const;
  // Its newest auth version, with the best claim. Null: it has never told one.
  const Said* StateOf(const Era& era) const;
  // Null: unknown. Use makes it the last to be forgotten.
  Reader* Find(const std::string& digest);
  Reader* Use(const std::string& digest);
  std::list<Reader>& readers() { return readers_; }
  const std::map<Era, Said>& stores() const { return stores_; }

  absl::Status Judge(const Era& era, const Said& said, const KeySpan& keys,
                     const base::ClockSample& now) const;

 private:
  const Listener changed_;
  std::list<Reader> readers_;  // The one that was used last comes first.
  std::unordered_map<std::string, std::list<Reader>::iterator> by_digest_;
  std::map<Era, Said> stores_;  // `arrival` is of the first answer with that version.
};

}  // namespace holdfast::agent
