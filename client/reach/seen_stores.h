// Remembers the stores that a client has seen, and decides whether it may use a store. A store is
// one incarnation of a cluster: one line of revisions, with its own id. A restore or a forced
// recovery replaces it with a new one, and a client that has seen the new store must not use the
// old one again (docs/internals/recovery.md, "Replaced stores").
//
// Calls, mirrors (local copies of key prefixes), the agent (a local etcd proxy) and holdfastctl all
// check here before they use a response. They also send Header() with each request, so that a
// member of a replaced store rejects it.
//
// A client with several endpoints also keeps to its own store: that of its files, or else the first
// that responds. It moves to an unrelated one only if a majority of its endpoints respond as that,
// or if that was restored from its own (protocol/store_origin.h) and all other endpoints are down.
// Only configured endpoints make up that majority. Those that the client has learned can only
// object to it, because the addresses of members that were replaced may have gone to a stranger.
//
// Once one store has replaced another, the list is also kept in the file `dir`/stores. That is the
// only time at which a call writes to the disk. If the write fails, the list is kept only in
// memory.
//
// All methods are thread-safe.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <mutex>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/clock.h"
#include "absl/time/time.h"
#include "base/steady.h"
#include "protocol/store_id.h"

namespace holdfast::internal {

class SeenStores {
 public:
  // Beyond this many, replaced stores are forgotten first, and then the one seen longest ago.
  static constexpr size_t kStoresMax = 16;
  // An endpoint's response counts towards a majority for this long.
  static constexpr absl::Duration kVoteLifetime = absl::Minutes(1);
  // An endpoint that has responded counts as down once it has been unreachable for this long.
  static constexpr absl::Duration kDownAfter = absl::Seconds(20);

  // `dir` may be shared with other clients. If it is empty, nothing is stored on disk. Otherwise
  // the constructor loads the list, and ignores a missing or unreadable file and lines that it
  // cannot parse.
  explicit SeenStores(std::string dir = "", size_t endpoints = 1,
                      absl::Duration (*now)() = base::SteadyNow,
                      absl::Time (*wall_time)() = absl::Now);

  // Returns FailedPrecondition, with the reason, if a store that was seen has replaced this one,
  // or if this one is unrelated to the client's own.
  absl::Status Check(const protocol::StoreId& store) const;
  // Like Check, but also records the store as seen, unless its cluster id is missing.
  absl::Status Admit(const protocol::StoreId& store, size_t endpoint = 0);
  // These are Check and Admit for the word of a site agent, which is no vote. It makes a store the
  // client's own only if that has none (Site S10).
  absl::Status CheckFromSiteAgent(const protocol::StoreId& store) const;
  absl::Status AdmitFromSiteAgent(const protocol::StoreId& store);
  // Takes the message of any failed call, which may say that another store is at `endpoint`.
  // Returns true if the client accepts that store by now, so that the call should be repeated.
  bool OnError(size_t endpoint, std::string_view message);
  // Takes what the probes show about an endpoint. Call it periodically, once that is known.
  void NoteReachable(size_t endpoint, bool is_reachable);
  // Adds, replaces or removes the learned endpoint with this index.
  void SetLearned(size_t endpoint, bool is_present);
  // If true, the client keeps to its store until each learned endpoint is down or has another one.
  void SetLearnedMayObject(bool may_object);
  // Returns an incarnation of the client's own family, or 0 if it has seen no store.
  uint64_t own_incarnation() const;
  // Makes the store of a file the client's own, unless it has one.
  void Adopt(const protocol::StoreId& store);
  // Records a store that is named in a file of an earlier run, possibly without its `since_ms`, the
  // Unix time in milliseconds at which it replaced another store.
  void AddFromFile(const protocol::StoreId& store);
  // Returns the id with its cluster id and `since_ms` filled in, if they are known. Caches and
  // earlier releases omit them.
  protocol::StoreId Complete(const protocol::StoreId& store) const;

  // Returns the value for the request metadata protocol::kStoreKey, which is empty if no store was
  // seen.
  std::string Header() const;
  // The same for protocol::kOwnStoreKey. It is empty if the client would accept any store.
  std::string OwnHeader() const;
  // Returns true if another client's header may name a store that is newer than all seen here.
  bool MayBeBehind(std::string_view header) const;
  // Returns a number that changes when a stream that was opened with an earlier header may lead to
  // a replaced store.
  uint64_t version() const { return version_.load(std::memory_order_acquire); }

 private:
  struct Seen {
    protocol::StoreId id;
    bool replaced = false;
    absl::Duration first_seen_at;
  };

  struct Vote {
    uint64_t incarnation = 0;
    absl::Duration at;
  };

  struct Reachability {
    bool is_unreachable = false;
    absl::Duration reached_at = -absl::InfiniteDuration();
  };

  // These require mutex_. Add returns true if the store may have replaced another one.
  protocol::StoreId CompleteLocked(const protocol::StoreId& store) const;
  protocol::StoreId CorrectForFastClocks(protocol::StoreId store) const;
  absl::Status CheckLocked(const protocol::StoreId& store) const;
  bool Add(const protocol::StoreId& store);
  absl::Status CheckOwnLocked(uint64_t incarnation) const;
  absl::Status CheckFromSiteAgentLocked(const protocol::StoreId& store) const;
  void CountVote(size_t endpoint, uint64_t incarnation);
  // A client with a single endpoint accepts whatever store is there.
  bool HasChoice() const { return configured_ + learned_.size() > 1; }
  void Load();
  void Save();

  const std::string dir_;
  absl::Duration (*const now_)();
  absl::Time (*const wall_time_)();
  std::atomic<uint64_t> version_ = 0;
  mutable std::mutex mutex_;
  std::vector<Seen> stores_;                // In the order in which they were seen.
  uint64_t own_ = 0;                        // An incarnation of the client's own family.
  std::vector<Vote> votes_;                 // The unrelated store at each endpoint.
  std::vector<Reachability> reachability_;  // Of each endpoint.
  const size_t configured_;                 // The number of configured endpoints.
  std::set<size_t> learned_;                // The indexes of the learned ones.
  bool learned_may_object_ = false;
};

}  // namespace holdfast::internal
