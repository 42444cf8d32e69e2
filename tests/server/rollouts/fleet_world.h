// A simulation of one staged rollout in virtual time. It has the real rollout controller, the real
// check-in tables of three members, and a fleet of simulated processes with one mirror each.
//
// A rollout gives a proposed change to a growing number of mirrors (clients' local copies of a
// prefix) as a trial, and then commits it or halts. Each mirror checks in with a member regularly,
// to receive the change and to report how it fares.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "base/rng.h"
#include "server/rollouts/check_ins.h"
#include "server/rollouts/controller.h"

namespace holdfast::server::testing {

// One simulated process with its mirror.
struct FleetProcess {
  // How the process reacts when it gets the change.
  enum class Reaction { kServes, kRejects, kDies, kDiesAndRestarts, kExits };

  uint64_t id = 0;
  size_t member = 0;  // The index of the member that it checks in with.
  std::map<std::string, std::string> labels = {};
  Reaction reaction = Reaction::kServes;
  std::string name = "service";  // The name that it reports in its check-ins.
  // When it started, on the clock of FleetWorld::now(), which begins at one hour.
  // If it is unset, the process reports no uptime, and counts as long-running.
  std::optional<absl::Duration> started_at = std::nullopt;
  uint64_t agent = 0;    // If not 0, it shares the connection of this agent (a local proxy).
  uint32_t machine = 0;  // If not 0, it shares this machine.
  uint32_t cache = 0;    // If not 0, it shares this disk cache, as its successors do.
  // After this time it is replaced. It ends in order, unless `fails_at_end` is set.
  absl::Duration lifetime = absl::InfiniteDuration();
  bool fails_at_end = false;
  bool was_terminated = false;  // Its last check-in says that a signal has stopped it on trial.
  // How long the process serves the change before it dies, if that is its reaction.
  absl::Duration dies_after = absl::ZeroDuration();
  bool alive = true;
  bool got_change = false;
  bool crashed = false;  // Whether it died of the change.
  // Unset while it does not serve the trial.
  std::optional<absl::Duration> serving_since = std::nullopt;
  absl::Duration next_check_in = absl::ZeroDuration();
  v1::MirrorCheckIn report = {};  // What it reports, besides its id and its current trial.
};

// Returns a process whose mirror has quarantined the store's data. It rejects the change too,
// because that does not replace the quarantined value.
FleetProcess QuarantinedProxy(bool is_short);

class FleetWorld {
 public:
  // The rollout's id, the revision at which it commits, and the id of the cluster's history.
  static constexpr int64_t kRollout = 50;
  static constexpr int64_t kCommittedAt = 60;
  static constexpr uint64_t kIncarnation = 7;
  static constexpr absl::Duration kTick = absl::Milliseconds(200);

  // `rule` is a v1::Rule in protobuf text format, without its prefix. It configures the rollout,
  // which starts at once on "/a/".
  FleetWorld(uint64_t seed, const std::string& rule);

  // Adds `count` copies of `like`, each with a random id and member.
  void Add(int count, const FleetProcess& like = {});
  // Advances time by kTick, and runs every live process and then the controller.
  void Tick();
  // Ticks until at least `time` has passed.
  void AdvanceTime(absl::Duration time);
  // Ticks until the rollout leaves `state`, and returns the time that this took. CHECK-fails after
  // two hours.
  absl::Duration RunWhile(v1::Rollout::State state);
  // Discards the controller's in-memory state, as a leader change does.
  void ChangeLeader() { memory_ = {}; }
  // Discards the members' check-ins too. They then run without a leader for `election_time`.
  void RestartMembers(absl::Duration election_time = absl::ZeroDuration());
  // Advances time while all members and processes are paused.
  void Pause(absl::Duration time) { now_ += time; }
  // Moves the rollout to its next step, as an operator's approval does.
  void Approve();
  // Records that a mirror was lost in an earlier trial of the same change.
  void MarkSuspected() { rollout_.set_is_suspected(true); }
  // Starts a process that reports the crashes of `crashed`, and those that they had reported.
  void Restart(const std::vector<FleetProcess*>& crashed);
  // Makes the process exit cleanly, with a last check-in.
  void Leave(FleetProcess* process);

  int Count(const std::function<bool(const FleetProcess&)>& matches) const;
  // Returns the number of processes that have received the change.
  int Exposed() const { return Count(&FleetProcess::got_change); }
  // Returns the first process that has received the change. REQUIRES: there is one.
  FleetProcess& FirstExposed();
  v1::Rollout::State state() const { return rollout_.state(); }
  const v1::Rollout& rollout() const { return rollout_; }
  // Returns the progress that the controller computed in its last round.
  const v1::RolloutProgress& progress() const { return progress_; }
  absl::Duration now() const { return now_; }
  base::Rng& rng() { return rng_; }

  std::list<FleetProcess> processes;
  // A member that is down takes no regular check-ins, and reports nothing to the controller.
  std::array<bool, 3> member_is_up = {true, true, true};
  // Whether another proposal is waiting for this rollout to end.
  bool proposal_waits = false;
  ChangeFault fault = ChangeFault::kNone;  // Whether the last decision blamed the change.

 private:
  void Store(const v1::Rollout& rollout);
  v1::CheckInResponse CheckIn(const FleetProcess& process, bool leaving);
  void Run(FleetProcess* process);
  void Replace(FleetProcess* process);
  void RunController();

  base::Rng rng_;
  absl::Duration now_ = absl::Hours(1);
  absl::Duration leader_from_;
  v1::Rollout rollout_;
  StagingState staging_;
  std::array<CheckIns, 3> members_;
  ControllerMemory memory_;
  v1::RolloutProgress progress_;
};

}  // namespace holdfast::server::testing
