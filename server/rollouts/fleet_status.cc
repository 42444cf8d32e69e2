#include "server/rollouts/fleet_status.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "server/rollouts/rules.h"
#include "server/rollouts/timing.h"

namespace holdfast::server {
namespace {

using CensusReport = v1::Census::Mirror;

constexpr int kProgressNotesMax = 10;

// Prefers a report with a name, because a census names only some of its mirrors.
const CensusReport& BestNamed(const FleetStatus::Group& mirrors) {
  const auto named = std::ranges::find_if(
      mirrors, [](const FleetStatus::Mirror* mirror) { return !mirror->report.who().empty(); });
  return (named != mirrors.end() ? *named : mirrors.front())->report;
}

}  // namespace

// A failure overrides an orderly exit, and neither is replaced by an ordinary report.
bool MergeReport(const CensusReport& report, bool is_newer, CensusReport* known) {
  const auto weight_of = [](const CensusReport& one) {
    if (one.state() >= CensusReport::REJECTED) return one.is_unconfirmed() ? 2 : 3;
    if (one.has_failed()) return 2;
    return one.state() == CensusReport::LEFT ? 1 : 0;
  };
  const bool was_broken = known->was_broken() || report.was_broken() || report.hangs();
  const bool started_with_change = known->started_with_change() || report.started_with_change();
  const bool wins = weight_of(report) > weight_of(*known) || (is_newer && weight_of(*known) == 0);
  // The process that reports a crash on trial knows nothing else about its predecessor.
  const bool is_from_successor = report.state() == CensusReport::CRASHED && report.crash() == 0;
  const std::optional<uint32_t> used_ms =
      known->has_used_ms() ? std::optional(known->used_ms()) : std::nullopt;
  if (wins && !is_from_successor) *known = report;
  // Another member may have the predecessor's own report.
  const bool adds_to_crash = known->state() == CensusReport::CRASHED && known->client() == 0 &&
                             report.state() <= CensusReport::SERVING && report.client() != 0;
  if (adds_to_crash) {
    *known = report;
    known->set_state(CensusReport::CRASHED);
  }
  // That it has read the change remains known after its trial.
  if (used_ms.has_value() && !known->has_used_ms()) known->set_used_ms(*used_ms);
  if (wins) known->set_state(report.state());
  if (known->who().empty()) known->set_who(report.who());
  known->set_was_broken(was_broken);
  known->set_started_with_change(started_with_change);
  return (wins && !is_from_successor) || adds_to_crash;
}

// A mirror may move between members, so the newest report at any member is used.
void MergeCensuses(const ControllerRound& round, ControllerMemory* memory) {
  for (const auto& [id, census] : round.censuses) {
    ControllerMemory::Member& member = memory->members[id];
    if (round.now - member.last_seen_at > kAliveWithin) member.since = round.now;
    member.last_seen_at = round.now;
    for (const v1::Census::Revocations& credentials : census.revocations())
      memory->credential_prefixes.try_emplace(credentials.prefix(), credentials.who());
    for (const auto& [kind, name] : census.service_names())
      memory->service_names.try_emplace(kind, name);
    for (const CensusReport& report : census.mirrors()) {
      const ControllerMemory::Mirror received = {
          report, round.now - absl::Milliseconds(report.heard_ms_ago()), id};
      ControllerMemory::Mirror& known =
          memory->mirrors.try_emplace(report.id(), received).first->second;
      if (!MergeReport(report, received.last_seen_at >= known.last_seen_at, &known.report))
        continue;
      known.last_seen_at = received.last_seen_at;
      known.member = id;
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
      return who + (report.has_failed() ? " ended with an error or a timeout" : " went silent");
  }
}

std::string MirrorsText(int64_t count) {
  return fmt::format("{} mirror{}", count, count == 1 ? "" : "s");
}

std::string FailureText(const FleetStatus::Group& mirrors) {
  FleetStatus::Group failed = mirrors;
  std::erase_if(failed, [](const auto* mirror) {
    return FleetStatus::IsRunning(*mirror) && !mirror->report.has_failed();
  });
  if (!failed.empty()) {
    std::string first = DescribeMirror(BestNamed(failed));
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
    : rollout_(rollout),
      memory_(memory),
      now_(now),
      test_steps_(TestStepsBegun(
          ParseSteps(rollout.rule().steps()).value_or(std::vector<RolloutStep>()), rollout)) {
  for (const auto& [id, mirror] : memory.mirrors) {
    if (mirror.report.is_unnamed()) {
      unnamed_services_.insert(mirror.report.kind());
    } else if (!mirror.report.canary()) {
      services_[mirror.report.kind()].push_back(&mirror);
    }
    if (!mirror.report.is_idle() && mirror.report.state() != CensusReport::UNABLE &&
        TimeSinceReport(mirror) < 2 * kMirrorLostAfter)
      reading_services_.insert(mirror.report.kind());
    if (IsAlive(mirror)) working_.insert({mirror.report.machine(), mirror.report.connection()});
    if (mirror.report.state() == CensusReport::UNABLE && mirror.report.is_broken() &&
        mirror.report.has_used_ms())
      ++not_fixed_[mirror.report.kind()];
  }
  FindObjectors();
}

void FleetStatus::FindObjectors() {
  // A new process also rejects the data if something else in it was invalid before the commit.
  std::set<uint32_t> broken_kinds;
  std::set<uint32_t> had_earlier_data(rollout_.working_services().begin(),
                                      rollout_.working_services().end());
  for (const auto& [id, mirror] : memory_.mirrors) {
    if (mirror.report.was_broken()) broken_kinds.insert(mirror.report.kind());
    if (!mirror.report.knows_only_the_change()) had_earlier_data.insert(mirror.report.kind());
  }
  for (const auto& [id, mirror] : memory_.mirrors) {
    const CensusReport& report = mirror.report;
    const bool was_already_broken =
        report.rejects_at_start() && broken_kinds.contains(report.kind());
    if ((report.state() == CensusReport::BAD && !report.is_unconfirmed()) ||
        (report.state() == CensusReport::REJECTED && !was_already_broken))
      (had_earlier_data.contains(report.kind()) ? objectors_ : newcomers_that_fail_)
          .push_back(&mirror);
  }
}

const FleetStatus::Mirror* FleetStatus::Find(uint64_t id) const {
  const auto found = memory_.mirrors.find(id);
  return found != memory_.mirrors.end() ? &found->second : nullptr;
}

bool FleetStatus::IsAlive(const Mirror& mirror) const {
  return IsRunning(mirror) && !mirror.report.has_failed() &&
         TimeSinceReport(mirror) <= kAliveWithin;
}

// A broken service hides any harm that the change does, so only two of its processes may try it.
bool FleetStatus::CanTry(const Mirror& mirror) const {
  if (!IsAlive(mirror) || mirror.report.state() == CensusReport::UNABLE) return false;
  const auto tried = not_fixed_.find(mirror.report.kind());
  return !mirror.report.is_broken() || IsChosen(mirror) || tried == not_fixed_.end() ||
         tried->second <= 1;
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
  if (rollout_.state() == v1::Rollout::TRYING) {
    return IsRunning(mirror) &&
           (mirror.report.has_failed() ||
            now_ - std::max(mirror.last_seen_at, memory_.since) > kMirrorLostAfter);
  }
  const absl::Duration reachable_since = memory_.members.at(mirror.member).since;
  return IsOverdue(mirror) &&
         (mirror.report.has_failed() ||
          now_ - std::max(mirror.last_seen_at, reachable_since) > kMirrorLostAfter);
}

bool FleetStatus::IsOnTrial(uint64_t id) const {
  const Mirror* const mirror = Find(id);
  return mirror != nullptr && mirror->report.state() <= CensusReport::SERVING && !IsLost(*mirror);
}

bool FleetStatus::HadChangeOnTrial(const Mirror& mirror) const {
  const CensusReport& report = mirror.report;
  const bool has_left = report.state() == CensusReport::LEFT;
  const bool has_used = report.has_used_ms() || report.started_with_change();
  if (has_left && report.has_is_starting()) return has_used;
  if (has_left || report.has_failed()) return has_used || report.served_ms() > 0;
  if (report.state() >= CensusReport::REJECTED) return true;
  // A member that does not respond may have made the offer since its last census.
  const bool lacks_offer = report.had_no_offer() && (IsAlive(mirror) || IsOverdue(mirror));
  return IsChosen(mirror) && !lacks_offer && report.state() != CensusReport::UNABLE;
}

bool FleetStatus::IsLossOnTrial(const Mirror& mirror) const {
  const CensusReport& report = mirror.report;
  return IsChosen(mirror) && HadChangeOnTrial(mirror) &&
         (report.state() == CensusReport::CRASHED || report.is_unconfirmed() || IsLost(mirror));
}

bool FleetStatus::IsReleased(const Mirror& mirror) const {
  return mirror.report.state() == CensusReport::LEFT ||
         (IsLost(mirror) && !HadChangeOnTrial(mirror));
}

bool FleetStatus::IsTestInstance(const Mirror& mirror) const {
  const CensusReport& report = mirror.report;
  return (report.steps() & test_steps_) != 0 && !report.canary() && !report.opts_out();
}

bool FleetStatus::IsAtRisk(uint64_t id) const {
  const Mirror* const mirror = Find(id);
  return mirror != nullptr && IsOnTrial(id) &&
         mirror->report.served_ms() < rollout_.rule().step_ms();
}

bool FleetStatus::IsBystander(const Mirror& mirror) const {
  const CensusReport& report = mirror.report;
  return report.is_idle() && !report.has_used_ms() && !report.is_starting() &&
         !report.started_with_change() && reading_services_.contains(report.kind());
}

// Losses are one accident if they had the change at the same time, fell silent together, and share
// a client, a disk cache, or a machine or connection that has gone silent as a whole.
int64_t FleetStatus::CountAccidents(Group losses) const {
  std::ranges::sort(losses, {}, &Mirror::last_seen_at);
  std::map<uint64_t, absl::Duration> last_accident_at;
  int64_t accidents = 0;
  for (const Mirror* const loss : losses) {
    const CensusReport& report = loss->report;
    const absl::Duration exposure =
        rollout_.state() == v1::Rollout::TRYING     ? absl::Milliseconds(report.served_ms())
        : report.has_up_ms() && report.crash() == 0 ? absl::Milliseconds(report.up_ms())
                                                    : kAliveWithin;
    std::set<uint64_t> shared = {report.client(), report.cache()};
    if (!working_.contains(report.connection())) shared.insert(report.connection());
    if (!working_.empty() && !working_.contains(report.machine())) shared.insert(report.machine());
    shared.erase(0);
    const auto has_just_failed = [&](uint64_t id) {
      const auto found = last_accident_at.find(id);
      return found != last_accident_at.end() &&
             loss->last_seen_at - found->second <= std::min(exposure, kAliveWithin);
    };
    if (std::ranges::any_of(shared, has_just_failed)) continue;
    ++accidents;
    for (const uint64_t id : shared) last_accident_at[id] = loss->last_seen_at;
  }
  return accidents;
}

// One loss may be an accident, and in a large fleet some process is always being killed.
int64_t FleetStatus::AccidentsAllowed(int64_t exposed) const {
  const bool has_had_one = rollout_.is_suspected() && rollout_.state() == v1::Rollout::TRYING;
  return int64_t{rollout_.rule().tolerate()} + (has_had_one ? 0 : 1) + exposed / 100;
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
    if (!IsAlive(mirror) || mirror.report.is_unnamed()) continue;
    progress->set_mirrors(progress->mirrors() + 1);
    const CensusReport& report = mirror.report;
    if (report.state() == CensusReport::SERVING) {
      progress->set_serving(progress->serving() + 1);
      if (!report.who().empty() && progress->on_trial_size() < kProgressNotesMax)
        progress->add_on_trial(
            report.who() + (report.unused_keys() > 0 && !report.canary() ? " (not read yet)" : ""));
    } else if (report.state() == CensusReport::UNABLE && rollout_.state() == v1::Rollout::TRYING) {
      progress->set_unable(progress->unable() + 1);
      add_note(report);
    }
  }
}

}  // namespace holdfast::server
