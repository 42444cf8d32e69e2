#include "server/rollouts/verdicts.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <iterator>
#include <map>
#include <tuple>
#include <utility>

namespace holdfast::server {
namespace {

using CensusReport = v1::Census::Mirror;
using Mirror = FleetStatus::Mirror;
using Group = FleetStatus::Group;
using ObservedServices = std::map<uint32_t, ObservedService>;

constexpr int kListedServicesMax = 100;
constexpr size_t kServiceNotesMax = 10;
// Bounds the size of the rollout's record.
constexpr size_t kWorkingServicesMax = 1000;

Group Joined(Group mirrors, const Group& more) {
  mirrors.insert(mirrors.end(), more.begin(), more.end());
  return mirrors;
}

std::string JoinParts(std::vector<std::string> parts, std::string_view separator) {
  std::erase(parts, "");
  return fmt::to_string(fmt::join(parts, separator));
}

std::string ServiceName(const FleetStatus& fleet, uint32_t kind) {
  const auto found = fleet.memory().service_names.find(kind);
  std::string name = found != fleet.memory().service_names.end() ? found->second : "";
  if (fleet.rollout().rule().services().empty()) name.erase(name.find_last_not_of("-_. ") + 1);
  return name.empty() ? "a service" : name;
}

// The failures that count against the change, in all services together.
struct CountedFailures {
  Group losses;
  Group silent;   // They are lost if they stay silent.
  Group crashes;  // After the commit, one restarted process for each crash.
};

CountedFailures CountFailures(const FleetStatus& fleet, const ObservedServices& services) {
  CountedFailures counted;
  if (fleet.rollout().state() == v1::Rollout::TRYING) {
    for (const auto& [id, one] : fleet.memory().mirrors) {
      if (fleet.IsLossOnTrial(one)) {
        counted.losses.push_back(&one);
      } else if (fleet.IsChosen(one) && fleet.IsOnTrial(id) && !fleet.IsAlive(one) &&
                 fleet.HadChangeOnTrial(one)) {
        counted.silent.push_back(&one);
      }
    }
    return counted;
  }
  for (const auto& [kind, seen] : services) {
    if (!seen.has_control) continue;
    counted.losses = Joined(std::move(counted.losses), seen.losses);
    counted.silent = Joined(std::move(counted.silent), seen.overdue);
    counted.crashes = Joined(std::move(counted.crashes), seen.crashes);
  }
  return counted;
}

// Returns the mirrors whose failures stop the rollout, if any, and whether the change is at fault.
std::pair<Group, ChangeFault> FindBlame(const FleetStatus& fleet, const CountedFailures& counted,
                                        int64_t allowed) {
  const v1::Rollout& rollout = fleet.rollout();
  const bool is_trial = rollout.state() == v1::Rollout::TRYING;
  const Group& objectors = fleet.objectors();
  if (std::cmp_greater(objectors.size(), rollout.rule().tolerate())) {
    // A rejection on trial has harmed no process, so it may be repeated freely. After the commit it
    // holds back a running process's updates, which is risked once more (Rollout S13).
    const bool did_harm = std::ranges::any_of(objectors, [&](const Mirror* one) {
      // Only a mirror that has earlier data to serve reports that it is broken.
      const bool cannot_start = !fleet.IsLongRunning(*one) && !one->report.is_broken();
      return one->report.state() == CensusReport::BAD ||
             (!is_trial && (cannot_start || rollout.plain() || rollout.is_suspected()));
    });
    const ChangeFault otherwise = is_trial ? ChangeFault::kNone : ChangeFault::kSuspected;
    return {objectors, did_harm ? ChangeFault::kFailed : otherwise};
  }
  // A crash also leaves a silent mirror, so the two counts are not added.
  if (fleet.CountAccidents(counted.crashes) > allowed)
    return {counted.crashes, ChangeFault::kFailed};
  if (fleet.CountAccidents(counted.losses) <= allowed) return {{}, ChangeFault::kNone};
  const bool is_unconfirmed = std::ranges::all_of(
      counted.losses, [](const Mirror* one) { return one->report.is_unconfirmed(); });
  return {counted.losses, is_unconfirmed ? ChangeFault::kSuspected : ChangeFault::kFailed};
}

std::string ReasonFor(VerdictRow row, const std::string& service, const ObservedService& seen) {
  const Group mirrors = seen.examples.contains(row) ? seen.examples.at(row) : Group();
  const std::string example = mirrors.empty() ? "" : DescribeMirror(mirrors.front()->report);
  using enum VerdictRow;
  switch (row) {
    case kBlamed:
    case kLastMachine:
    case kNoSurvivor:
      return FailureText(mirrors);
    case kComparing:
      return service + " to run without the change, for comparison";
    case kFailsAnyway:
      return "it also fails without the change";
    case kExitsEarly:
      return fmt::format("{} stopped soon after getting the change, perhaps because of it: {}",
                         MirrorsText(std::ssize(mirrors)), service);
    case kAwaitsRun:
      return "the next run of " + service;
    case kNotRead:
      return seen.has_begun ? "it has not read the change"
                            : "it is not known to have read the change";
    case kEndsTooSoon:
      return "its processes end too soon";
    case kSilent:
      return "a chosen mirror that is silent";
    case kQuarantined:
      return fmt::format("the end of a quarantine ({})", example);
    case kReloading:
      return "a reload of the previous files, for comparison";
    case kCandidate:
      return seen.candidates.empty() ? "a process that reads the data" : "";
    case kBusy:
      return service + " to end its trial of another prefix";
    case kRestarting:
      return fmt::format("a process of {} to restart", service);
    case kCannotTry:
      return mirrors.empty() ? "it has no process that can try the change" : example;
    case kNewcomer:
      return fmt::format("it has never had the earlier data ({})", example);
    case kNeverWorked:
      return "it keeps failing, but was not seen to work without the change";
    case kFailedStarts:
      return "its new processes fail, because of the change or of their own code";
    case kNotRunning:
      return "none of its processes is running or healthy";
    case kRuns:
      return "it has read the change, and keeps running";
    case kJobEnding:
    case kServed:
    case kOnTrial:
      break;
  }
  return "";
}

// Returns a text such as "served 1m, read 1 of 2 changed keys, 3 failed starts".
std::string DescribeObservations(const ObservedService& seen) {
  uint32_t keys = 0;
  uint32_t read = 0;
  for (const Mirror* const one : seen.witnesses) {
    const CensusReport& report = one->report;
    keys = std::max(keys, report.keys());
    read = std::max(read, report.keys() - std::min(report.keys(), report.unused_keys()));
  }
  std::vector<std::string> parts;
  if (seen.served > absl::ZeroDuration()) {
    const absl::Duration unit = absl::Milliseconds(seen.served < absl::Seconds(1) ? 1 : 1000);
    parts.push_back("served " + absl::FormatDuration(absl::Trunc(seen.served, unit)));
  }
  if (keys > 0)
    parts.push_back(fmt::format("read {} of {} changed key{}", read, keys, keys == 1 ? "" : "s"));
  if (const int64_t starts = seen.failed_starts; starts > 0)
    parts.push_back(fmt::format("{} failed start{}", starts, starts == 1 ? "" : "s"));
  return JoinParts(std::move(parts), ", ");
}

ServiceVerdict JudgeService(const FleetStatus& fleet, uint32_t kind, const Group& blamed,
                            ObservedService seen) {
  Group& own = seen.examples[VerdictRow::kBlamed];
  std::ranges::copy_if(blamed, std::back_inserter(own),
                       [kind](const Mirror* one) { return one->report.kind() == kind; });
  seen.on_trial.is_blamed = seen.in_watch.is_blamed = !own.empty();
  const VerdictRow row = fleet.rollout().state() == v1::Rollout::TRYING ? RowFor(seen.on_trial)
                                                                        : RowFor(seen.in_watch);
  const std::string name = ServiceName(fleet, kind);
  const bool chooses = row == VerdictRow::kCandidate || row == VerdictRow::kAwaitsRun;
  return {.name = name,
          .kind = kind,
          .row = row,
          .why = ReasonFor(row, name, seen),
          .seen = DescribeObservations(seen),
          .has_begun = seen.has_begun,
          .blocks_others = seen.blocks_others,
          .time_left = seen.is_job ? absl::ZeroDuration() : seen.time_left,
          .candidates = chooses ? seen.candidates : Group(),
          .replaces_processes = !seen.exits.empty() || !seen.retired.empty(),
          .is_job = seen.is_job};
}

void AddServicesLeftOut(const FleetStatus& fleet, std::vector<ServiceVerdict>* services) {
  for (const std::string& name : fleet.rollout().rule().services()) {
    if (std::ranges::count(*services, name, &ServiceVerdict::name) == 0)
      services->push_back({.name = name, .why = "it has no mirror of the changed keys"});
  }
  for (const uint32_t kind : fleet.unnamed_services())
    services->push_back({.name = ServiceName(fleet, kind), .why = "the rule does not name it"});
}

void ListServices(FleetVerdict* all) {
  // Services that wait are listed as unknown, and they take their turns in the order of the names.
  const auto rank_of = [](const ServiceVerdict& one) {
    return one.verdict() == Verdict::kFailed ? 0 : one.verdict() == Verdict::kPassed ? 2 : 1;
  };
  std::ranges::stable_sort(all->services, {}, [&](const ServiceVerdict& one) {
    return std::tuple<int, const std::string&>(rank_of(one), one.name);
  });
  for (const ServiceVerdict& one : all->services) {
    if (all->progress.services_size() == kListedServicesMax) break;
    v1::RolloutProgress::Service* const listed = all->progress.add_services();
    listed->set_name(one.name);
    listed->set_verdict(std::array{"failed", "unknown", "passed"}.at(rank_of(one)));
    const std::string why = !one.blocks_commit() ? one.why
                            : one.why.empty()    ? "its trial is not over"
                                                 : "waiting for " + one.why;
    listed->set_why(JoinParts({why, one.seen}, "; "));
  }
}

std::string WarningAfterCommit(const std::vector<ServiceVerdict>& services) {
  std::vector<std::string> notes;
  for (const ServiceVerdict& one : services) {
    using enum VerdictRow;
    if (one.row == kNewcomer || one.row == kNeverWorked || one.row == kFailedStarts) {
      notes.push_back(
          fmt::format("no verdict for {}: {}", one.name, JoinParts({one.why, one.seen}, ", ")));
    }
  }
  return JoinServiceNotes(std::move(notes));
}

}  // namespace

std::string JoinServiceNotes(std::vector<std::string> notes) {
  if (const size_t count = notes.size(); count > kServiceNotesMax) {
    notes.resize(kServiceNotesMax);
    notes.push_back(fmt::format("and {} more services", count - kServiceNotesMax));
  }
  return JoinParts(std::move(notes), "; ");
}

FleetVerdict JudgeFleet(const FleetStatus& fleet, const MirrorFilter& may_be_chosen) {
  const bool is_trial = fleet.rollout().state() == v1::Rollout::TRYING;
  FleetVerdict all;
  ObservedServices services;
  Group exits;
  for (const auto& entry : fleet.services()) {
    const uint32_t kind = entry.first;
    const ObservedService& seen = services[kind] = ObserveService(fleet, kind, may_be_chosen);
    if (seen.works && all.working.size() < kWorkingServicesMax) all.working.push_back(kind);
    all.losses = Joined(std::move(all.losses), seen.losses);
    all.retired = Joined(std::move(all.retired), seen.retired);
    exits = Joined(std::move(exits), seen.exits);
    all.may_still_fail |= seen.awaits_second_try;
  }
  const CountedFailures counted = CountFailures(fleet, services);
  if (is_trial) all.losses = counted.losses;
  fleet.FillProgress(
      {fleet.objectors(), counted.crashes, all.losses, exits, fleet.newcomers_that_fail()},
      &all.progress);
  const int64_t silent = std::ranges::count_if(
      all.losses, [](const Mirror* one) { return FleetStatus::IsRunning(*one); });
  all.progress.set_silent(silent);
  all.progress.set_failed(std::ssize(fleet.objectors()) + std::ssize(counted.crashes) +
                          std::ssize(all.losses) - silent);
  const int64_t allowed = fleet.AccidentsAllowed(is_trial ? fleet.rollout().chosen_size()
                                                          : all.progress.mirrors() + silent);
  all.may_still_fail |= fleet.CountAccidents(Joined(counted.silent, counted.losses)) > allowed;

  const auto [blamed, fault] = FindBlame(fleet, counted, allowed);
  if (!blamed.empty()) all.failure = FailureText(blamed);
  all.fault = fault;
  for (auto& [kind, seen] : services) {
    const ServiceVerdict& service =
        all.services.emplace_back(JudgeService(fleet, kind, blamed, std::move(seen)));
    if (service.verdict() != Verdict::kFailed || !all.failure.empty()) continue;
    all.failure = service.why;
    all.fault = ChangeFault::kSuspected;
  }
  AddServicesLeftOut(fleet, &all.services);
  ListServices(&all);
  all.warning = WarningAfterCommit(all.services);
  return all;
}

}  // namespace holdfast::server
