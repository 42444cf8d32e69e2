// An in-memory cache of this member's staging rules and rollouts, for code that must not wait for
// the disk. A rule makes a prefix staged, and a rollout tries a change to that prefix on some
// mirrors (clients' local copies of it) before it commits it.
//
// Thread-safe. A timer keeps the cache in sync with the store.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "absl/container/flat_hash_set.h"
#include "absl/status/statusor.h"
#include "base/timer.h"
#include "server/apply/staging_records.h"
#include "server/apply/state_machine.h"
#include "server/rollouts/rules.h"
#include "server/rpc/component.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

// The records of one staged prefix. Each comes with the mod revision of its key, which is 0 if the
// key does not exist.
struct StagedPrefix {
  v1::Rule rule;
  int64_t rule_revision = 0;
  std::optional<v1::Rollout> current;  // The rollout in progress, or the last one.
  int64_t current_revision = 0;
  std::optional<v1::Rollout> waiting;  // The proposed change whose rollout has not started yet.
  int64_t waiting_revision = 0;

  // The next three fields are set only while `current` is in progress. `chosen` has the ids of the
  // mirrors that were chosen to try the change.
  std::shared_ptr<const ChangeSet> changes;
  std::vector<RolloutStep> steps;
  absl::flat_hash_set<uint64_t> chosen;

  // Returns null unless a rollout is being tried, or is being watched after its commit.
  const v1::Rollout* in_progress() const {
    return current.has_value() && IsInProgress(*current) ? &*current : nullptr;
  }
};

// All staged prefixes as of one revision.
struct StagingState {
  // The KvStateMachine::staging_version that it was read at, which changes with every write to a
  // rule or a rollout. It is UINT64_MAX until RolloutCache sets it.
  uint64_t version = UINT64_MAX;
  int64_t revision = 0;  // The revision that it was read at.
  std::map<std::string, StagedPrefix, std::less<>> prefixes;

  // Returns the staged prefix that contains `key`, or null if there is none.
  const StagedPrefix* Find(std::string_view key) const;
};

// Reads all rules and rollouts from `view`. Change sets (the keys and new values of a rollout) that
// `before`, an earlier result or an empty state, already has are reused and not read again. Returns
// an error if the disk read fails.
absl::StatusOr<StagingState> ReadStagingState(const storage::MvccStore::View& view,
                                              const StagingState& before);

class RolloutCache : public Component {
 public:
  using State = std::shared_ptr<const StagingState>;
  static constexpr absl::Duration kRefreshEvery = absl::Milliseconds(100);

  explicit RolloutCache(const MemberContext& member);
  ~RolloutCache() override { RolloutCache::Stop(); }

  void RegisterMetrics(MetricsRegistry* registry) override;
  void Stop() override { ticker_.Stop(); }

  // Returns the cached state, which is at most kRefreshEvery behind the store. It is never null,
  // but it is empty until the first read of the store. Never blocks.
  State Recent() const;
  // Returns the state as of this call, and reads it from the store if necessary. Returns an error
  // if the disk read fails.
  absl::StatusOr<State> Current();

  // Returns the value of WatchBookmark.rollouts for a watch on `keys`. A bookmark is a progress
  // message on a watch, and this value tells a mirror to report to a member. It is 0 unless a
  // rollout in progress touches the keys, and it changes with that rollout's record.
  int64_t BookmarkValue(const storage::KeySpan& keys) const;
  // Returns the oldest revision that reverting a rollout may need, or INT64_MAX if none is needed.
  int64_t OldestNeededRevision() const;

 private:
  absl::Duration TimeOverdue(const StagedPrefix& staged, const v1::Rollout& rollout) const;

  const MemberContext member_;
  std::mutex read_mutex_;
  mutable std::mutex mutex_;
  State state_ = std::make_shared<StagingState>();  // Guarded by mutex_.
  base::Ticker ticker_;  // Declared last, because it uses all the fields above.
};

}  // namespace holdfast::server
