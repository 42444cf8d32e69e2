#include "server/rollouts/fleet_status.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "server/rollouts/timing.h"

namespace holdfast::server {
namespace {

using Said = v1::Census::Mirror;

constexpr int kProgressNotesMax = 10;

// A report of a failure overrides one of an orderly exit, and neither is replaced by an ordinary
// report.
int WeightOf(const Said& said) {
  return said.state() >= Said::REJECTED ? 2 : said.state() == Said::LEFT ? 1 : 0;
}

// Prefers a report with a name, because a census names only some of its mirrors.
const Said& BestNamed(const RollCall::Group& mirrors) {
  const auto named = std::ranges::find_if(
      mirrors, [](const RollCall::Mirror* mirror) { return !mirror->said.who().empty(); });
  return (named != mirrors.end() ? *named : mirrors.front())->said;
}

}  // namespace

// A mirror may move between members, so the newest report at any member is used.
void Remember(const ControllerRound& round, ControllerMemory* memory) {
  for (const auto& [id, census] : round.censuses) {
    ControllerMemory::Member& member = memory->members[id];
    if (round.now - member.heard_at > kHeardLately) member.since = round.now;
    member.heard_at = round.now;
    for (const v1::Census::Revocations& held : census.revocations())
      memory->revocations.try_emplace(held.prefix(), held.who());
    for (const Said& said : census.mirrors()) {
      const ControllerMemory::Mirror heard = {
          said, round.now - absl::Milliseconds(said.heard_ms_ago()), id};
      ControllerMemory::Mirror& known = memory->mirrors.try_emplace(said.id(), heard).first->second;
      const bool was_broken = known.said.was_broken() || said.was_broken();
      if (std::pair(WeightOf(said), heard.heard_at) >=
          std::pair(WeightOf(known.said), known.heard_at)) {
        known = heard;
      }
      known.said.set_was_broken(was_broken);
    }
  }
}

std::string DescribeMirror(const Said& said) {
  const std::string who = said.who().empty() ? "a mirror" : said.who();
  switch (said.state()) {
    case Said::REJECTED:
      return fmt::format("{} rejected it: {}", who, said.why());
    case Said::BAD:
      return fmt::format("{} marked it bad: {}", who, said.why());
    case Said::CRASHED:
      return fmt::format("{} crashed while it had the change", who);
    case Said::UNABLE:
      return fmt::format("{} cannot try it: {}", who, said.why());
    case Said::LEFT:
      return who + " has stopped since the rollout began";
    default:
      return who + " went silent";
  }
}

std::string MirrorsText(int64_t count) {
  return fmt::format("{} mirror{}", count, count == 1 ? "" : "s");
}

int64_t CountClients(const RollCall::Group& mirrors) {
  std::set<uint64_t> clients;
  for (const RollCall::Mirror* const mirror : mirrors) clients.insert(ClientOf(mirror->said));
  return std::ssize(clients);
}

std::string LossText(const RollCall::Group& mirrors) {
  const auto crashed = std::ranges::find(
      mirrors, Said::CRASHED, [](const RollCall::Mirror* mirror) { return mirror->said.state(); });
  if (crashed != mirrors.end()) {
    std::string first = DescribeMirror((*crashed)->said);
    if (mirrors.size() == 1) return first;
    return fmt::format("{} failed, such as this one: {}", MirrorsText(std::ssize(mirrors)), first);
  }
  const std::string& who = BestNamed(mirrors).who();
  return fmt::format(
      "{} went silent after getting the change, and may have crashed on it{}",
      MirrorsText(std::ssize(mirrors)),
      who.empty() ? "" : fmt::format(": {}{}", who, mirrors.size() > 1 ? ", ..." : ""));
}

RollCall::RollCall(const v1::Rollout& rollout, const ControllerMemory& memory, absl::Duration now)
    : rollout_(rollout), memory_(memory), now_(now) {
  // A new process also rejects the data if something else in it was invalid before the commit.
  std::set<uint32_t> broken_kinds;
  for (const auto& [id, mirror] : memory.mirrors) {
    if (!mirror.said.canary()) kinds_[mirror.said.kind()].push_back(&mirror);
    if (mirror.said.was_broken()) broken_kinds.insert(mirror.said.kind());
  }
  for (const auto& [id, mirror] : memory.mirrors) {
    const Said& said = mirror.said;
    const bool is_excused = said.rejects_at_start() && broken_kinds.contains(said.kind());
    if (said.state() == Said::BAD || (said.state() == Said::REJECTED && !is_excused))
      objectors_.push_back(&mirror);
  }
}

const RollCall::Mirror* RollCall::Find(uint64_t id) const {
  const auto found = memory_.mirrors.find(id);
  return found != memory_.mirrors.end() ? &found->second : nullptr;
}

bool RollCall::IsAlive(const Mirror& mirror) const {
  return IsRunning(mirror) && QuietFor(mirror) <= kHeardLately;
}

bool RollCall::IsSteady(const Mirror& mirror) const {
  return !mirror.said.has_up_ms() ||
         absl::Milliseconds(mirror.said.up_ms()) >=
             std::max(kSteadyAfterMin, absl::Milliseconds(rollout_.rule().step_ms()));
}

bool RollCall::IsMissed(const Mirror& mirror) const {
  return IsRunning(mirror) && !IsAlive(mirror) &&
         now_ - memory_.members.at(mirror.member).heard_at <= kHeardLately;
}

bool RollCall::IsLost(const Mirror& mirror) const {
  const absl::Duration audible_since = memory_.members.at(mirror.member).since;
  return IsMissed(mirror) && now_ - std::max(mirror.heard_at, audible_since) > kMirrorLostAfter;
}

std::string RollCall::ObjectionText() const {
  std::string first = DescribeMirror(BestNamed(objectors_));
  if (objectors_.size() == 1) return first;
  return fmt::format("{} failed, such as this one: {}", MirrorsText(std::ssize(objectors_)), first);
}

void RollCall::Describe(const std::vector<Group>& groups, v1::RolloutProgress* progress) const {
  const auto note = [progress](const Said& said) {
    if (progress->notes_size() < kProgressNotesMax && !said.who().empty())
      progress->add_notes(DescribeMirror(said));
  };
  for (const Group& group : groups) {
    for (const Mirror* const mirror : group) note(mirror->said);
  }
  progress->set_chosen(rollout_.chosen_size());
  for (const auto& [id, mirror] : memory_.mirrors) {
    if (!IsAlive(mirror)) continue;
    progress->set_mirrors(progress->mirrors() + 1);
    const Said& said = mirror.said;
    if (said.state() == Said::SERVING) {
      progress->set_serving(progress->serving() + 1);
      if (!said.who().empty() && progress->on_trial_size() < kProgressNotesMax)
        progress->add_on_trial(said.who() + (said.unused_keys() > 0 ? " (not read yet)" : ""));
    } else if (said.state() == Said::UNABLE && rollout_.state() == v1::Rollout::TRYING) {
      progress->set_unable(progress->unable() + 1);
      note(said);
    }
  }
}

}  // namespace holdfast::server
