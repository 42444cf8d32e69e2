#include "server/rollouts/required_checks.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "server/rollouts/timing.h"

namespace holdfast::server {
namespace {

using CensusReport = v1::Census::Mirror;

std::string NameOfInstance(const CensusReport& report) {
  return report.who().empty() ? "a test instance" : report.who();
}

// Returns when the last canary of the current step accepted the change.
absl::Duration EndOfCheck(const FleetStatus& fleet) {
  absl::Duration end = -absl::InfiniteDuration();
  for (const uint64_t id : fleet.rollout().chosen()) {
    const FleetStatus::Mirror* const one = fleet.Find(id);
    if (one != nullptr && one->report.canary() && one->report.state() == CensusReport::SERVING)
      end = std::max(end, one->last_seen_at - absl::Milliseconds(one->report.served_ms()));
  }
  return end;
}

}  // namespace

std::string WhatKeepsCheckFromStarting(const FleetStatus& fleet) {
  for (const auto& [id, mirror] : fleet.memory().mirrors) {
    const CensusReport& report = mirror.report;
    if (!fleet.IsTestInstance(mirror) || !fleet.IsAlive(mirror) ||
        report.state() == CensusReport::SERVING)
      continue;
    return report.state() == CensusReport::UNABLE
               ? fmt::format("all test instances to serve the change ({})", DescribeMirror(report))
               : NameOfInstance(report) + " to serve the change before the check";
  }
  return "";
}

CheckValidity JudgeCheck(const FleetStatus& fleet) {
  const v1::Rollout& rollout = fleet.rollout();
  const ControllerMemory& memory = fleet.memory();
  const absl::Duration began = memory.step_chosen_at;
  const absl::Duration ended = EndOfCheck(fleet);
  // Another member may have heard of an instance that the check has started.
  if (memory.last_round - ended < kFirstCheckInsWithin)
    return {.waits_for = "the reports of the test instances"};
  const std::set<uint64_t> served_before(rollout.chosen().begin(),
                                         rollout.chosen().begin() + rollout.step_first());
  bool has_met_change = false;
  for (const auto& [id, mirror] : memory.mirrors) {
    const CensusReport& report = mirror.report;
    // For a new leader, `began` is only its first round. It has to assume that every instance has
    // met the check, unless the record shows that it had the change before.
    const bool has_ended_before = !fleet.IsAlive(mirror) && mirror.last_seen_at < began &&
                                  (memory.has_seen_choice || served_before.contains(id));
    if (!fleet.IsTestInstance(mirror) || has_ended_before) continue;
    const bool is_serving = fleet.IsAlive(mirror) && report.state() == CensusReport::SERVING;
    const bool started_later =
        report.has_up_ms() && mirror.last_seen_at - absl::Milliseconds(report.up_ms()) > ended;
    if (report.started_with_change()) {
      has_met_change |= !started_later;
    } else if (served_before.contains(id) && (is_serving || !fleet.IsAlive(mirror))) {
      has_met_change |= is_serving && mirror.last_seen_at > ended;
    } else if (!started_later && !report.is_starting()) {
      return {.flaw = fmt::format("its check does not count, because {} may have served the "
                                  "committed data while the check ran",
                                  NameOfInstance(report))};
    }
  }
  if (has_met_change) return {};
  return {.waits_for = "a test instance that has served the change during the check"};
}

}  // namespace holdfast::server
