// One rollout in virtual time: the real controller, the real check-in tables of three members, and
// a fleet of simulated processes with one mirror each.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <optional>
#include <string>

#include "absl/time/time.h"
#include "base/rng.h"
#include "server/rollouts/check_ins.h"
#include "server/rollouts/controller.h"

namespace holdfast::server::testing {

struct FleetProcess {
  // What the change does to it.
  enum class Reaction { kServes, kRejects, kDies, kDiesAndRestarts };

  uint64_t id = 0;
  size_t member = 0;
  std::map<std::string, std::string> labels = {};
  Reaction reaction = Reaction::kServes;
  std::string name = "service";
  std::optional<absl::Duration> started_at = std::nullopt;  // Absent: an older library.
  uint64_t agent = 0;  // Not 0: it shares the connection of this agent.
  absl::Duration dies_after = absl::ZeroDuration();
  bool alive = true;
  bool got_change = false;
  bool crashed = false;
  std::optional<absl::Duration> serving_since = std::nullopt;
  absl::Duration next_check_in = absl::ZeroDuration();
  v1::MirrorCheckIn says = {};  // in addition to its id and its current trial
};

class FleetWorld {
 public:
  static constexpr int64_t kRollout = 50;
  static constexpr int64_t kCommittedAt = 60;
  static constexpr uint64_t kIncarnation = 7;
  static constexpr absl::Duration kTick = absl::Milliseconds(200);

  // `rule` is the text of a Rule, without its prefix.
  FleetWorld(uint64_t seed, const std::string& rule);

  void Add(int count, const FleetProcess& like = {});
  void Tick();
  void Pass(absl::Duration time);
  // Returns the time that it took.
  absl::Duration RunWhile(v1::Rollout::State state);
  void ChangeLeader() { memory_ = {}; }
  // All members and processes stand still.
  void Pause(absl::Duration time) { now_ += time; }
  void Approve();
  // An earlier trial of the change has lost a mirror.
  void Suspect() { rollout_.set_is_suspected(true); }
  void Leave(FleetProcess* process);

  int Count(const std::function<bool(const FleetProcess&)>& fits) const;
  int Exposed() const { return Count(&FleetProcess::got_change); }
  // REQUIRES: there is one.
  FleetProcess& FirstExposed();
  v1::Rollout::State state() const { return rollout_.state(); }
  const v1::Rollout& rollout() const { return rollout_; }
  const v1::RolloutProgress& progress() const { return progress_; }
  absl::Duration now() const { return now_; }
  base::Rng& rng() { return rng_; }

  std::list<FleetProcess> processes;
  std::array<bool, 3> member_is_up = {true, true, true};
  bool proposal_waits = false;
  Blame blame = Blame::kNone;  // As of the last decision.

 private:
  void Store(const v1::Rollout& rollout);
  v1::CheckInResponse CheckIn(const FleetProcess& process, bool leaving);
  void Run(FleetProcess* process);
  void Control();

  base::Rng rng_;
  absl::Duration now_ = absl::Hours(1);
  v1::Rollout rollout_;
  StagingState staging_;
  std::array<CheckIns, 3> members_;
  ControllerMemory memory_;
  v1::RolloutProgress progress_;
};

}  // namespace holdfast::server::testing
