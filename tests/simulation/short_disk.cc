// A step in which one member stays short of disk space. It must not hold on to clients that others
// could serve (G19), must serve stale reads once it is alone (G16), and must come back (G13).
#include <utility>

#include "absl/strings/match.h"
#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

// It is less than the member's reserve.
constexpr uint64_t kShortDiskBytes = uint64_t{100} << 20;
// A member has this long to notice a change of its disk or its network.
constexpr absl::Duration kTimeToNotice = absl::Seconds(10);
constexpr char kShortDiskKey[] = "/short-disk";

const State kTurnsClientsAway("a member that is short of space turns a client away");

// Returns true if the watch delivers an event, or ends before its timeout.
bool DeliversOrEnds(WatchStream& watch) {
  for (etcdserverpb::WatchResponse response; watch.Read(&response);) {
    if (response.events_size() > 0 || response.canceled()) return true;
  }
  return !absl::IsDeadlineExceeded(watch.Finish());
}

absl::Status ReadShortDiskKey(const Member& member, const std::string& user, bool serializable) {
  auto request = RequestFor<etcdserverpb::RangeRequest>(kShortDiskKey);
  request.set_serializable(serializable);
  return EtcdClient(member.Address(), user).Range(request).status;
}

}  // namespace

void KeepDiskShort(World& world, Dice dice) {
  const OperatorLock lock(world.filling);
  const std::vector<Member*> members = world.cluster.Members();
  if (members.size() < 3) return;
  Member* const member = dice.Pick(members);
  const Moment began = Now();
  const bool was_healthy = world.IsHealthy(began, began);
  const Periods::Scope period(world.full_disks);
  const Periods::Scope fault(world.faults);
  const Periods::Scope local(member->local_faults);
  const auto excuse = [&, faults = world.faults.count()](const Case& check) {
    return check.Unless(
        !was_healthy || world.faults.count() != faults || world.recoveries.Overlap(began, Now()),
        kDuringFault);
  };

  EtcdClient watcher(member->Address(), world.RootUser());
  const auto watch =
      watcher.Watch(RequestFor<etcdserverpb::WatchCreateRequest>(kShortDiskKey), 2 * kTimeToNotice);
  etcdserverpb::WatchResponse created;
  if (!watch->Read(&created)) return;
  LogStory("lets another program take most of the disk of {}", member->name());
  const uint64_t before = std::exchange(member->host->free_bytes, kShortDiskBytes);
  Sleep(kTimeToNotice);
  const CommandResult write = world.Run({"put", kShortDiskKey, world.NewValue("short")});
  excuse(Judge<"G19/short-disk-fails-write">()).Expect(write.ok(), "{}", write.errors);
  excuse(Judge<"G19/member-holds-watch">())
      .Expect(DeliversOrEnds(*watch), "a watch at {} stayed open and silent", member->name());
  // etcd's clients avoid only a member to which they cannot connect. The text is gRPC's.
  const absl::Status read = ReadShortDiskKey(*member, "", /*serializable=*/false);
  const bool is_turned_away = absl::StrContains(read.message(), "failed to connect");
  if (is_turned_away) kTurnsClientsAway.Reach();
  excuse(Judge<"G19/member-holds-client">())
      .Expect(read.ok() || is_turned_away, "at {}: {}", member->name(), read.ToString());

  {
    const OperatorLock cutting(world.cutting);
    LogStory("cuts {} off from the other members", member->name());
    for (const Member* other : members) {
      SetLinkCut(member->host, other->host, other != member);
      SetLinkCut(other->host, member->host, other != member);
    }
    Sleep(kTimeToNotice);
    const absl::Status stale = ReadShortDiskKey(*member, world.RootUser(), /*serializable=*/true);
    excuse(Judge<"G16/short-member-fails-stale-read">())
        .Expect(stale.ok(), "at {}: {}", member->name(), stale.ToString());
    HealLinks();
  }
  LogStory("heals the network, and frees the disk of {}", member->name());
  member->host->free_bytes = before;
  Sleep(kHealingTime);
  const absl::Status again = ReadShortDiskKey(*member, world.RootUser(), /*serializable=*/false);
  excuse(Judge<"G13/member-does-not-return">())
      .Expect(again.ok(), "at {}: {}", member->name(), again.ToString());
}

}  // namespace holdfast::simulation
