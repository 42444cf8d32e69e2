// Drives all staged rollouts while this member is the leader. In each round it collects the reports
// of the mirrors, lets the controller (controller.h) decide, and writes the decision through the
// Raft log.
//
// The rounds run on a timer.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>

#include "base/timer.h"
#include "replication/raft_node.h"
#include "server/request/admission.h"
#include "server/rollouts/census_rounds.h"
#include "server/rollouts/check_ins.h"
#include "server/rollouts/controller.h"
#include "server/rollouts/rollout_cache.h"
#include "server/rollouts/rollout_writer.h"

namespace holdfast::server {

// The objects that the driver and the RPC service share. They all outlive both.
struct RolloutParts : MemberContext {
  RolloutBoard* board = nullptr;
  CheckIns* check_ins = nullptr;
  CensusRounds* censuses = nullptr;
  RolloutLog* log = nullptr;
  KnownRevocations* revocations = nullptr;
};

class RolloutDriver {
 public:
  // The pause between two rounds. It grows with the number of mirrors, because their reports take
  // longer to collect.
  static constexpr absl::Duration kRoundPause = absl::Milliseconds(200);
  static constexpr absl::Duration kRoundPausePerMirror = absl::Microseconds(50);
  // The interval between checks of a change's keys, of which there may be thousands.
  static constexpr absl::Duration kCheckKeysEvery = absl::Seconds(1);

  static constexpr absl::Duration kAskForRevocationsEvery = absl::Seconds(1);

  explicit RolloutDriver(const RolloutParts& parts) : parts_(parts) { timer_.Wake(); }
  // REQUIRES: the RolloutWriter has been stopped.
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

  // Runs one round, and returns the pause until the next one.
  absl::Duration Round();
  void FollowRevocations(const StagingState& state);
  void NoteWaiting(const StagedPrefix& staged);
  absl::Status StartWhenDue(const StagedPrefix& staged);
  absl::Status Drive(const StagedPrefix& staged);
  // Returns the reason why a change on trial must be halted, or an empty string if it may continue.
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
  // This member's current term as leader, and its state for each prefix in that term.
  Term term_;
  std::map<std::string, Followed> followed_;
  std::map<std::string, Queued> queued_;
  base::Timer timer_{parts_.runtime, [this] { return Round(); }};
};

}  // namespace holdfast::server
