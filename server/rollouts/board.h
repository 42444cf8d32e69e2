// This member's rules and rollouts, decoded and in memory, for those who must not wait for the
// disk.
//
// Threads: all; a timer follows the store.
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

// The records of one rule, each with the mod revision of its key, which is 0 if there is none.
struct StagedPrefix {
  v1::Rule rule;
  int64_t rule_revision = 0;
  std::optional<v1::Rollout> current;  // in progress, or the last one
  int64_t current_revision = 0;
  std::optional<v1::Rollout> waiting;
  int64_t waiting_revision = 0;

  // These three only while `current` is in progress.
  std::shared_ptr<const ChangeSet> changes;
  std::vector<RolloutStep> steps;
  absl::flat_hash_set<uint64_t> chosen;

  // Null: no rollout is being tried or watched.
  const v1::Rollout* in_progress() const {
    return current.has_value() && IsInProgress(*current) ? &*current : nullptr;
  }
};

struct StagingState {
  uint64_t version = UINT64_MAX;  // KvStateMachine::staging_version
  int64_t revision = 0;           // that it was read at
  std::map<std::string, StagedPrefix, std::less<>> prefixes;

  // Null: the key is under no rule.
  const StagedPrefix* Find(std::string_view key) const;
};

// `before` saves reading changes again. Errors: the disk's.
absl::StatusOr<StagingState> ReadStagingState(const storage::MvccStore::View& view,
                                              const StagingState& before);

class RolloutBoard : public Component {
 public:
  using State = std::shared_ptr<const StagingState>;
  static constexpr absl::Duration kFollowEvery = absl::Milliseconds(100);

  explicit RolloutBoard(const MemberContext& member);
  ~RolloutBoard() override { RolloutBoard::Stop(); }

  void RegisterMetrics(MetricsRegistry* registry) override;
  void Stop() override { ticker_.Stop(); }

  // At most kFollowEvery behind the store. Never blocks.
  State Recent() const;
  // As of this call. Errors: the disk's.
  absl::StatusOr<State> Current();

  // For WatchBookmark.rollouts.
  int64_t Announce(const storage::KeySpan& keys) const;
  // The oldest revision that a revert may need; INT64_MAX: none.
  int64_t NeededFrom() const;

 private:
  const MemberContext member_;
  std::mutex reading_;
  mutable std::mutex mutex_;
  State state_ = std::make_shared<StagingState>();  // under mutex_
  base::Ticker ticker_;                             // last: it uses everything above
};

}  // namespace holdfast::server
