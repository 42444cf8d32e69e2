#include "server/rollouts/fleet_status.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "server/rollouts/timing.h"

namespace holdfast::server {
namespace {

using CensusReport = v1::Census::Mirror;

constexpr int kProgressNotesMax = 10;

// A report of a failure overrides one of an orderly exit, and neither is replaced by an ordinary
// report.
int WeightOf(const CensusReport& report) {
  return report.state() >= CensusReport::REJECTED ? 2
         : report.state() == CensusReport::LEFT   ? 1
                                                  : 0;
}

// Prefers a report with a name, because a census names only some of its mirrors.
const CensusReport& BestNamed(const FleetStatus::Group& mirrors) {
  const auto named = std::ranges::find_if(
      mirrors, [](const FleetStatus::Mirror* mirror) { return !mirror->report.who().empty(); });
  return (named != mirrors.end() ? *named : mirrors.front())->report;
}

}  // namespace

// A mirror may move between members, so the newest report at any member is used.
void MergeCensuses(const ControllerRound& round, ControllerMemory* memory) {
  for (const auto& [id, census] : round.censuses) {
    ControllerMemory::Member& member = memory->members[id];
    if (round.now - member.last_seen_at > kAliveWithin) member.since = round.now;
    member.last_seen_at = round.now;
    for (const v1::Census::Revocations& credentials : census.revocations())
      memory->credential_prefixes.try_emplace(credentials.prefix(), credentials.who());
    for (const CensusReport& report : census.mirrors()) {
      const ControllerMemory::Mirror received = {
          report, round.now - absl::Milliseconds(report.heard_ms_ago()), id};
      ControllerMemory::Mirror& known =
          memory->mirrors.try_emplace(report.id(), received).first->second;
      const bool was_broken = known.report.was_broken() || report.was_broken();
      if (std::pair(WeightOf(report), received.last_seen_at) >=
          std::pair(WeightOf(known.report), known.last_seen_at)) {
        known = received;
      }
      known.report.set_was_broken(was_broken);
    }
  }
}

std::string DescribeMirror(const CensusReport& report) {
  const std::string who = report.who().empty() ? "a mirror" : report.who();
  switch (report.state()) {
    case CensusReport::REJECTED:
      return fmt::format("{} rejected it: {}", who, report.why());
    case CensusReport::BAD:
      return fmt::format("{} marked it bad: {}", who, report.why());
    case CensusReport::CRASHED:
      return fmt::format("{} crashed while it had the change", who);
    case CensusReport::UNABLE:
      return fmt::format("{} cannot try it: {}", who, report.why());
    case CensusReport::LEFT:
      return who + " has stopped since the rollout began";
    default:
      return who + " went silent";
  }
}

std::string MirrorsText(int64_t count) {
  return fmt::format("{} mirror{}", count, count == 1 ? "" : "s");
}

int64_t CountClients(const FleetStatus::Group& mirrors) {
  std::set<uint64_t> clients;
  for (const FleetStatus::Mirror* const mirror : mirrors) clients.insert(ClientOf(mirror->report));
  return std::ssize(clients);
}

std::string LossText(const FleetStatus::Group& mirrors) {
  const auto crashed =
      std::ranges::find(mirrors, CensusReport::CRASHED,
                        [](const FleetStatus::Mirror* mirror) { return mirror->report.state(); });
  if (crashed != mirrors.end()) {
    std::string first = DescribeMirror((*crashed)->report);
    if (mirrors.size() == 1) return first;
    return fmt::format("{} failed, such as this one: {}", MirrorsText(std::ssize(mirrors)), first);
  }
  const std::string& who = BestNamed(mirrors).who();
  return fmt::format(
      "{} went silent after getting the change, and may have crashed on it{}",
      MirrorsText(std::ssize(mirrors)),
      who.empty() ? "" : fmt::format(": {}{}", who, mirrors.size() > 1 ? ", ..." : ""));
}

FleetStatus::FleetStatus(const v1::Rollout& rollout, const ControllerMemory& memory,
                         absl::Duration now)
    : rollout_(rollout), memory_(memory), now_(now) {
  // A new process also rejects the data if something else in it was invalid before the commit.
  std::set<uint32_t> broken_kinds;
  for (const auto& [id, mirror] : memory.mirrors) {
    if (!mirror.report.canary()) kinds_[mirror.report.kind()].push_back(&mirror);
    if (mirror.report.was_broken()) broken_kinds.insert(mirror.report.kind());
  }
  for (const auto& [id, mirror] : memory.mirrors) {
    const CensusReport& report = mirror.report;
    const bool was_already_broken =
        report.rejects_at_start() && broken_kinds.contains(report.kind());
    if (report.state() == CensusReport::BAD ||
        (report.state() == CensusReport::REJECTED && !was_already_broken))
      objectors_.push_back(&mirror);
  }
}

const FleetStatus::Mirror* FleetStatus::Find(uint64_t id) const {
  const auto found = memory_.mirrors.find(id);
  return found != memory_.mirrors.end() ? &found->second : nullptr;
}

bool FleetStatus::IsAlive(const Mirror& mirror) const {
  return IsRunning(mirror) && TimeSinceReport(mirror) <= kAliveWithin;
}

bool FleetStatus::IsLongRunning(const Mirror& mirror) const {
  return !mirror.report.has_up_ms() ||
         absl::Milliseconds(mirror.report.up_ms()) >=
             std::max(kLongRunningMin, absl::Milliseconds(rollout_.rule().step_ms()));
}

bool FleetStatus::IsOverdue(const Mirror& mirror) const {
  return IsRunning(mirror) && !IsAlive(mirror) &&
         now_ - memory_.members.at(mirror.member).last_seen_at <= kAliveWithin;
}

bool FleetStatus::IsLost(const Mirror& mirror) const {
  const absl::Duration reachable_since = memory_.members.at(mirror.member).since;
  return IsOverdue(mirror) &&
         now_ - std::max(mirror.last_seen_at, reachable_since) > kMirrorLostAfter;
}

std::string FleetStatus::ObjectionText() const {
  std::string first = DescribeMirror(BestNamed(objectors_));
  if (objectors_.size() == 1) return first;
  return fmt::format("{} failed, such as this one: {}", MirrorsText(std::ssize(objectors_)), first);
}

void FleetStatus::FillProgress(const std::vector<Group>& groups,
                               v1::RolloutProgress* progress) const {
  const auto add_note = [progress](const CensusReport& report) {
    if (progress->notes_size() < kProgressNotesMax && !report.who().empty())
      progress->add_notes(DescribeMirror(report));
  };
  for (const Group& group : groups) {
    for (const Mirror* const mirror : group) add_note(mirror->report);
  }
  progress->set_chosen(rollout_.chosen_size());
  for (const auto& [id, mirror] : memory_.mirrors) {
    if (!IsAlive(mirror)) continue;
    progress->set_mirrors(progress->mirrors() + 1);
    const CensusReport& report = mirror.report;
    if (report.state() == CensusReport::SERVING) {
      progress->set_serving(progress->serving() + 1);
      if (!report.who().empty() && progress->on_trial_size() < kProgressNotesMax)
        progress->add_on_trial(report.who() + (report.unused_keys() > 0 ? " (not read yet)" : ""));
    } else if (report.state() == CensusReport::UNABLE && rollout_.state() == v1::Rollout::TRYING) {
      progress->set_unable(progress->unable() + 1);
      add_note(report);
    }
  }
}

}  // namespace holdfast::server
