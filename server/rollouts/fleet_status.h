// The state of all mirrors of one staged rollout, as the leader sees it in one round: which are
// alive, overdue or lost, and which have objected to the change. The controller (controller.h)
// bases its decisions on this, both before and after the commit. A mirror is a client's local copy
// of the keys under a prefix. A staged rollout tries a change on some mirrors before it commits it.
// Mirrors check in (report their state) with a member, and each member's census lists those
// reports. This code is pure.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "holdfast/rollouts.pb.h"
#include "server/rollouts/controller.h"

namespace holdfast::server {

// Updates `known` with another report of the same mirror. Returns true if that has replaced it.
bool MergeReport(const v1::Census::Mirror& report, bool is_newer, v1::Census::Mirror* known);
// Adds the mirrors' reports from the censuses of one round to `memory`, which holds what this
// leader has learned about the rollout in all rounds so far.
void MergeCensuses(const ControllerRound& round, ControllerMemory* memory);

// Returns a phrase for an operator about what went wrong with the mirror, such as "NAME rejected
// it: REASON". A mirror that has reported no problem is described as having gone silent.
std::string DescribeMirror(const v1::Census::Mirror& report);
// Returns a text such as "1 mirror" or "3 mirrors".
std::string MirrorsText(int64_t count);

class FleetStatus {
 public:
  using CensusReport = v1::Census::Mirror;
  using Mirror = ControllerMemory::Mirror;
  using Group = std::vector<const Mirror*>;

  // Call MergeCensuses on `memory` first. The arguments must outlive this object. `now` is on the
  // monotonic clock of ControllerRound::now.
  FleetStatus(const v1::Rollout& rollout, const ControllerMemory& memory, absl::Duration now);

  const v1::Rollout& rollout() const { return rollout_; }
  const ControllerMemory& memory() const { return memory_; }
  bool IsChosen(const Mirror& mirror) const { return chosen_.contains(mirror.report.id()); }
  // Returns whether a chosen mirror is known, and has not dropped out.
  bool IsOnTrial(uint64_t id) const;
  // Returns true for a known mirror that is on trial, and has yet to serve the step time.
  bool IsAtRisk(uint64_t id) const;
  // Returns whether the mirror may have had the change on trial when it last reported.
  bool HadChangeOnTrial(const Mirror& mirror) const;
  // Returns whether the mirror had the change on trial, and then failed or fell silent (Rollout
  // D3).
  bool IsLossOnTrial(const Mirror& mirror) const;
  // Returns whether the mirror has ended without being such a loss.
  bool IsReleased(const Mirror& mirror) const;
  // Returns whether the mirror has to serve the change while a required check runs (Rollout D11).
  bool IsTestInstance(const Mirror& mirror) const;
  // Returns true for a process that leaves the reading to others of its service, as the parent of
  // forked workers does. Its trial would prove nothing.
  bool IsBystander(const Mirror& mirror) const;
  // Returns how many separate accidents would explain these losses (Rollout D3).
  int64_t CountAccidents(Group losses) const;
  // Returns how many accidents are no reason to stop a change that `exposed` mirrors have had.
  int64_t AccidentsAllowed(int64_t exposed) const;

  // Returns null if no mirror with this id has reported.
  const Mirror* Find(uint64_t id) const;
  absl::Duration TimeSinceReport(const Mirror& mirror) const { return now_ - mirror.last_seen_at; }
  absl::Duration TimeInPhase() const { return now_ - memory_.phase_since; }
  // Returns whether the mirror has neither exited nor failed.
  static bool IsRunning(const Mirror& mirror) { return mirror.report.state() < CensusReport::LEFT; }
  // Returns whether the mirror is running and has checked in within kAliveWithin (7 s, timing.h).
  bool IsAlive(const Mirror& mirror) const;
  // Returns whether the mirror is alive and able to try the change.
  bool CanTry(const Mirror& mirror) const;
  // Returns whether the mirror's process has run for so long that it is unlikely to be a short job:
  // for kLongRunningMin (10 s), and for one step of the rollout. An unknown uptime counts as long.
  bool IsLongRunning(const Mirror& mirror) const;
  // Returns whether the mirror is running but has not checked in within kAliveWithin, although its
  // member is responding.
  bool IsOverdue(const Mirror& mirror) const;
  // Returns whether the mirror has reported an error, or has been silent for more than
  // kMirrorLostAfter (15 s) under this leader. After the commit, only the time in which its member
  // was responding is counted.
  bool IsLost(const Mirror& mirror) const;

  // Returns the mirrors of each service, without the canaries, which only run a check.
  const std::map<uint32_t, Group>& services() const { return services_; }
  // Returns the services that have mirrors of the change, but that the rule does not name.
  const std::set<uint32_t>& unnamed_services() const { return unnamed_services_; }
  // Returns the mirrors that have rejected the change, or whose application has marked it bad.
  const Group& objectors() const { return objectors_; }
  // Returns those that have done the same, but whose service has never had the earlier data.
  const Group& newcomers_that_fail() const { return newcomers_that_fail_; }

  // Counts the live mirrors in `progress`. Adds a note (see DescribeMirror) for each mirror in
  // `groups`, which are those that the caller found to have a problem, and then for those that
  // cannot try the change, up to ten notes in all.
  void FillProgress(const std::vector<Group>& groups, v1::RolloutProgress* progress) const;

 private:
  void FindObjectors();

  const v1::Rollout& rollout_;
  const ControllerMemory& memory_;
  const absl::Duration now_;
  const std::set<uint64_t> chosen_{rollout_.chosen().begin(), rollout_.chosen().end()};
  const uint32_t test_steps_;
  std::map<uint32_t, Group> services_;
  std::set<uint32_t> unnamed_services_;
  std::set<uint32_t> reading_services_;
  // For each service, the broken mirrors that have read the change and have not recovered.
  std::map<uint32_t, uint32_t> not_fixed_;
  std::set<uint32_t> working_;  // The machines and connections that have a live mirror.
  Group objectors_;
  Group newcomers_that_fail_;
};

// Returns the reason for stopping a rollout because these mirrors have failed or are lost.
// REQUIRES: `mirrors` is not empty.
std::string FailureText(const FleetStatus::Group& mirrors);

}  // namespace holdfast::server
