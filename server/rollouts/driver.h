// Runs the controller (controller.h) for every rollout while this member leads: it gathers what the
// mirrors have said, and writes what was decided.
//
// Threads: a timer.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>

#include "base/timer.h"
#include "replication/raft_node.h"
#include "server/request/admission.h"
#include "server/rollouts/board.h"
#include "server/rollouts/census_rounds.h"
#include "server/rollouts/check_ins.h"
#include "server/rollouts/controller.h"
#include "server/rollouts/rollout_log.h"

namespace holdfast::server {

// What the driver and the service share. All of it outlives them.
struct RolloutParts : MemberContext {
  RolloutBoard* board = nullptr;
  CheckIns* check_ins = nullptr;
  CensusRounds* censuses = nullptr;
  RolloutLog* log = nullptr;
  KnownRevocations* revocations = nullptr;
};

class RolloutDriver {
 public:
  // Between two rounds. A large fleet makes a large census, and so gets fewer rounds.
  static constexpr absl::Duration kRoundPause = absl::Milliseconds(200);
  static constexpr absl::Duration kRoundPausePerMirror = absl::Microseconds(50);
  // Between two looks at the keys of a change, which may be thousands.
  static constexpr absl::Duration kCheckKeysEvery = absl::Seconds(1);

  static constexpr absl::Duration kAskForRevocationsEvery = absl::Seconds(1);

  explicit RolloutDriver(const RolloutParts& parts) : parts_(parts) { timer_.Wake(); }
  // REQUIRES: the log has been stopped.
  void Stop() { timer_.Stop(); }

 private:
  struct Followed {
    int64_t rollout = 0;
    ControllerMemory memory = {};
    std::shared_ptr<CensusRounds::Open> questions = std::make_shared<CensusRounds::Open>();
    absl::Duration check_keys_at = -absl::InfiniteDuration();
  };
  struct Queued {
    int64_t rollout = 0;
    int64_t revision = 0;
    absl::Duration since;
    absl::Duration changed_at;
  };

  // Returns the pause until the next round.
  absl::Duration Round();
  void FollowRevocations(const StagingState& state);
  void NoteWaiting(const StagedPrefix& staged);
  absl::Status StartWhenDue(const StagedPrefix& staged);
  absl::Status Drive(const StagedPrefix& staged);
  // Why a change that is being tried must not go on; empty: it may.
  std::string Obstacle(const StagedPrefix& staged, Followed* followed) const;
  absl::Status Carry(const StagedPrefix& staged, const RolloutDecision& decision,
                     const Revocations& held);
  absl::Status Commit(const StagedPrefix& staged, std::string_view caveat);
  absl::Status Write(const StagedPrefix& staged, RolloutLog::Plan plan,
                     const Caller& caller = RolloutLog::kMember);
  absl::Status End(const StagedPrefix& staged, v1::Rollout::State state, std::string_view why);

  const RolloutParts parts_;
  std::shared_ptr<CensusRounds::Open> revocation_questions_ =
      std::make_shared<CensusRounds::Open>();
  absl::Duration ask_for_revocations_at_ = -absl::InfiniteDuration();
  // Of this member's current term as leader, by prefix.
  Term term_;
  std::map<std::string, Followed> followed_;
  std::map<std::string, Queued> queued_;
  base::Timer timer_{parts_.runtime, [this] { return Round(); }};
};

}  // namespace holdfast::server
