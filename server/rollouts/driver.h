// Drives all staged rollouts while this member is the leader. In each round it collects the reports
// of the mirrors, lets the controller (controller.h) decide, and writes the decision through the
// Raft log. A staged rollout tries a change on some mirrors (clients' local copies of a prefix)
// before it commits it.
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
  RolloutCache* cache = nullptr;
  CheckIns* check_ins = nullptr;
  CensusRounds* censuses = nullptr;
  RolloutWriter* writer = nullptr;
  KnownCredentialPrefixes* credential_prefixes = nullptr;
};

class RolloutDriver {
 public:
  // The pause between two rounds. It grows with the number of mirrors, because their reports take
  // longer to collect.
  static constexpr absl::Duration kRoundPause = absl::Milliseconds(200);
  static constexpr absl::Duration kRoundPausePerMirror = absl::Microseconds(50);
  // The interval between checks that a change's keys have not been written since its trial began,
  // and that its proposer may still write them. There may be thousands of keys.
  static constexpr absl::Duration kCheckKeysEvery = absl::Seconds(1);

  // The interval at which the members are asked which prefixes their clients mirror as credentials,
  // that is, with a fail-closed policy or as user accounts.
  static constexpr absl::Duration kPollCredentialsEvery = absl::Seconds(1);

  // Starts the rounds. They run on every member, but only the leader advances rollouts.
  explicit RolloutDriver(const RolloutParts& parts) : parts_(parts) { timer_.Wake(); }
  // Stops the rounds. REQUIRES: the RolloutWriter has been stopped.
  void Stop() { timer_.Stop(); }

 private:
  struct TrackedRollout {
    int64_t rollout = 0;
    ControllerMemory memory = {};
    std::shared_ptr<CensusRounds::PollState> poll = std::make_shared<CensusRounds::PollState>();
    absl::Duration check_keys_at = -absl::InfiniteDuration();
    int64_t compared_proposal = 0;  // The revision of a waiting proposal that changes a key.
  };
  struct QueuedProposal {
    int64_t rollout = 0;
    int64_t revision = 0;
    absl::Duration since;
    absl::Duration changed_at;
  };

  // Runs one round, and returns the pause until the next one.
  absl::Duration RunRound();
  void RefreshCredentialPrefixes(const StagingState& state);
  void TrackWaiting(const StagedPrefix& staged);
  absl::Status StartWhenDue(const StagedPrefix& staged);
  absl::Status Drive(const StagedPrefix& staged);
  // Returns the reason why a change on trial must be halted, or an empty string if it may continue.
  std::string ReasonToHalt(const StagedPrefix& staged, TrackedRollout* tracked) const;
  // Returns whether a proposal is waiting that would change no key.
  bool WaitsWithoutChange(const StagedPrefix& staged, TrackedRollout* tracked) const;
  absl::Status Execute(const StagedPrefix& staged, const RolloutDecision& decision,
                       const CredentialPrefixes& credentials);
  absl::Status Commit(const StagedPrefix& staged, const RolloutDecision& decision);
  absl::Status Write(const StagedPrefix& staged, RolloutWriter::Plan plan,
                     const Caller& caller = RolloutWriter::kMember);
  absl::Status End(const StagedPrefix& staged, v1::Rollout::State state, std::string_view why);

  const RolloutParts parts_;
  std::shared_ptr<CensusRounds::PollState> credentials_poll_ =
      std::make_shared<CensusRounds::PollState>();
  absl::Duration poll_credentials_at_ = -absl::InfiniteDuration();
  // This member's current term as leader, and its state for each prefix in that term.
  Term term_;
  std::map<std::string, TrackedRollout> tracked_;
  std::map<std::string, QueuedProposal> queued_;
  base::Timer timer_{parts_.runtime, [this] { return RunRound(); }};
};

}  // namespace holdfast::server
