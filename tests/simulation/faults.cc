// The steps that cause faults in members, their machines and the network. Each fault ends by
// itself.
#include <utility>

#include "tests/simulation/steps.h"
#include "tests/simulation/world.h"

namespace holdfast::simulation {
namespace {

// A leader that has lost its quorum keeps counting the time of its leases for an election timeout.
constexpr absl::Duration kQuorumLossNoticed = absl::Milliseconds(1500);

const State kAllMembersDown("all members go down at once");
const State kDiskFull("a member's disk is full");

// Picks one member, or occasionally several.
std::vector<Member*> PickVictims(World& world, Dice& dice) {
  std::vector<Member*> members = world.cluster.Members();
  const size_t count = dice.OneIn(4) ? 1 + dice.Below(members.size()) : 1;
  while (members.size() > count) std::erase(members, dice.Pick(members));
  return members;
}

absl::Duration FaultLength(Dice& dice) {
  return dice.OneIn(3) ? dice.Seconds(5, 25) : dice.Seconds(0.1, 5);
}

void CutBothWays(const Host* a, const Host* b, bool cut) {
  SetLinkCut(a, b, cut);
  SetLinkCut(b, a, cut);
}

// Cuts the power of all victims at once, and boots them again one at a time.
void CutPowerOf(World& world, std::vector<Member*> victims, absl::Duration interval, Dice& dice) {
  const Periods::Scope fault(world.faults);
  std::erase_if(victims, [](const Member* member) { return !member->host->up; });
  // Stalling the disks first leaves some writes waiting for their sync when the power fails.
  for (const Member* member : victims) member->host->disk_stalled_until = Now() + absl::Seconds(1);
  Sleep(dice.OneIn(2) ? dice.Seconds(0, 1) : absl::ZeroDuration());
  for (const Member* member : victims) {
    LogStory("cuts the power of {}", member->name());
    CutPower(member->host);
  }
  while (!victims.empty()) {
    Sleep(interval);
    Member* const member = dice.Pick(victims);
    std::erase(victims, member);
    if (member->host->up) continue;
    LogStory("boots {}", member->name());
    Boot(member->host);
  }
}

void TakeDiskSpace(World& world, Dice& dice) {
  const Periods::Scope fault(world.faults);
  Member* const member = dice.Pick(world.cluster.Members());
  const Periods::Scope local(member->local_faults);
  const uint64_t left = dice.Pick<uint64_t>({0, uint64_t{100} << 20});
  const absl::Duration length = FaultLength(dice);
  LogStory("leaves {} bytes free on the disk of {} for {}", left, member->name(),
           SecondsText(length));
  if (left == 0) kDiskFull.Reach();
  member->may_fail = member->may_fail || left == 0;
  const uint64_t before = std::exchange(member->host->free_bytes, left);
  Sleep(length);
  member->host->free_bytes = before;
}

}  // namespace

void KillMember(World& world, Dice dice) {
  const Periods::Scope fault(world.faults);
  for (const Member* member : PickVictims(world, dice)) {
    if (!member->running()) continue;
    LogStory("kills {}", member->name());
    Kill(member->process);
  }
}

void RestartMember(World& world, Dice dice) {
  const Periods::Scope fault(world.faults);
  Member* const member = dice.Pick(world.cluster.Members());
  if (!member->running()) return;
  LogStory("restarts {}", member->name());
  member->asked_to_stop = true;
  // A member that is still starting may be waiting for other members. The real program would exit
  // at once then, so this one is killed.
  Process* const process = member->process;
  Sleep(absl::Seconds(5));
  if (process->alive() && member->stopping_since == kNever) Kill(process);
}

void PauseMember(World& world, Dice dice) {
  const Periods::Scope fault(world.faults);
  Member* const member = dice.Pick(world.cluster.Members());
  if (!member->running() || member->process->paused) return;
  const Periods::Scope local(member->local_faults);
  const absl::Duration length = FaultLength(dice);
  LogStory("pauses {} for {}", member->name(), SecondsText(length));
  Process* const process = member->process;
  Pause(process);
  const Moment paused_at = Now();
  Sleep(length);
  // If the process was killed during the pause, its successor has ended the outage earlier.
  if (world.settings.members == 1 && process->alive())
    world.lease_outages.emplace_back(paused_at, Now());
  Resume(process);
}

void CutMemberPower(World& world, Dice dice) {
  const absl::Duration interval = FaultLength(dice);
  CutPowerOf(world, PickVictims(world, dice), interval, dice);
}

void CutAllPower(World& world, Dice dice) {
  kAllMembersDown.Reach();
  const absl::Duration interval = dice.Seconds(3, 20);
  CutPowerOf(world, world.cluster.Members(), interval, dice);
}

void Isolate(World& world, const std::vector<Member*>& members, absl::Duration length) {
  const Periods::Scope fault(world.faults);
  for (Member* member : members) {
    LogStory("cuts {} off from the other members for {}", member->name(), SecondsText(length));
    for (const Member& other : world.cluster.machines())
      CutBothWays(member->host, other.host, true);
    member->isolated_at = Now();
  }
  if (members.size() > 1)
    world.lease_outages.emplace_back(Now() + kQuorumLossNoticed, Now() + length);
  Sleep(length);
  for (Member* member : members) member->isolated_at = kNever;
  HealLinks();
}

void IsolateMember(World& world, Dice dice) {
  const OperatorLock lock(world.cutting);
  Member* const member = dice.Pick(world.cluster.Members());
  Isolate(world, {member}, FaultLength(dice));
}

void CutOneLink(World& world, Dice dice) {
  const OperatorLock lock(world.cutting);
  const Periods::Scope fault(world.faults);
  std::vector<Member*> members = world.cluster.Members();
  const Member* const from = dice.Pick(members);
  std::erase(members, from);
  if (members.empty()) return;
  const Member* const to = dice.Pick(members);
  const bool both_ways = !dice.OneIn(3);
  const absl::Duration length = 2 * FaultLength(dice);
  LogStory("cuts the link from {} to {}{} for {}", from->name(), to->name(),
           both_ways ? " and back" : "", SecondsText(length));
  SetLinkCut(from->host, to->host, true);
  SetLinkCut(to->host, from->host, both_ways);
  Sleep(length);
  HealLinks();
}

void CutOffClients(World& world, Dice dice) {
  const OperatorLock lock(world.cutting);
  const Periods::Scope fault(world.faults);
  const absl::Duration length = FaultLength(dice);
  const bool only_responses = dice.OneIn(3);
  for (const Member* member : PickVictims(world, dice)) {
    LogStory("cuts {} off from its clients for {}", member->name(), SecondsText(length));
    for (const Host* client : world.client_hosts) {
      SetLinkCut(member->host, client, true);
      SetLinkCut(client, member->host, !only_responses);
    }
  }
  Sleep(length);
  HealLinks();
}

void LoseQuorumForLong(World& world, Dice dice) {
  const OperatorLock lock(world.cutting);
  Isolate(world, world.cluster.Members(), dice.Seconds(30, 100));
}

void DropConnections(World& world, Dice dice) {
  const Periods::Scope fault(world.faults);
  Member* const member = dice.Pick(world.cluster.Members());
  const Periods::Scope local(member->local_faults);
  LogStory("resets the connections of {}, several times", member->name());
  for (int i = 0; i < 5; ++i) {
    ResetConnections(member->host);
    Sleep(dice.Seconds(0, 1));
  }
}

void StallDisk(World& world, Dice dice) {
  const Periods::Scope fault(world.faults);
  const absl::Duration length = FaultLength(dice);
  for (const Member* member : PickVictims(world, dice)) {
    LogStory("stalls the disk of {} for {}", member->name(), SecondsText(length));
    member->host->disk_stalled_until = Now() + length;
  }
  Sleep(length);
}

void FillDisk(World& world, Dice dice) {
  const OperatorLock lock(world.filling);
  const Periods::Scope period(world.full_disks);
  TakeDiskSpace(world, dice);
  // The alarm must clear itself, but another fault may delay that.
  while (world.faults.Overlap(Now() - 2 * kWatchLag, Now())) Sleep(kWatchLag);
  Sleep(absl::Seconds(5));
}

// The store must tolerate one wrong clock, so this does not count as a fault.
void SetClockWrong(World& world, Dice dice) {
  const Member* const member = dice.Pick(world.cluster.Members());
  const absl::Duration error = dice.Pick({-24.0, -24.0, -1.0, -1.0, 1.0, 24.0}) * absl::Hours(1);
  LogStory("sets the clock of {} off by {}", member->name(), absl::FormatDuration(error));
  world.has_wrong_clock = true;
  member->host->clock_error = error;
}

void MoveWrongClock(World& world, Dice dice) {
  const OperatorLock lock(world.recovering);
  std::vector<Member*> others = world.cluster.Members();
  Member* const wrong = std::ranges::max(others, {}, [](const Member* member) {
    return absl::AbsDuration(member->host->clock_error);
  });
  std::erase(others, wrong);
  if (!world.has_wrong_clock || others.empty()) return;
  const Periods::Scope fault(world.faults);
  LogStory("stops {}, and corrects its clock", wrong->name());
  Cluster::Disable(wrong);
  const absl::Duration error = std::exchange(wrong->host->clock_error, absl::ZeroDuration());
  Sleep(dice.Seconds(0, 15));
  Host* const next = dice.Pick(others)->host;
  LogStory("sets the clock of {} off by {}", next->name, absl::FormatDuration(error));
  next->clock_error = error;
  Sleep(dice.Seconds(15, 25));
  world.cluster.Enable(wrong);
}

}  // namespace holdfast::simulation
