// Outages, and probes which check that members and the agent serve reads throughout (G16).
#include "tests/simulation/data_clients.h"
#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

// A member or an agent must serve this long after its start, with or without a quorum.
constexpr absl::Duration kProcessStartTime = absl::Seconds(10);
// An outage is simulated in four parts of at most this length. The rest of its time is skipped.
constexpr absl::Duration kOutagePartMax = absl::Seconds(20);
constexpr std::string_view kNotRunning = "it is down, starting or stopping";
constexpr std::string_view kTimeSkipped = "time was skipped during the call";

const State kServesWithoutQuorum("a member that is cut off serves a read");
const State kLoginWithoutQuorum("a member that is cut off serves a login");
const State kAgentServesAlone("the agent serves a read while all members are down");
const State kOutageOfHours("an outage lasts for hours");

// `served_at` is when the last probe began that the member has served.
void ProbeMember(World& world, const Member& member, Moment& served_at) {
  const Moment began = Now();
  const auto excuse = [&](const Case& check) {
    return check
        .Unless(!member.running() || member.asked_to_stop ||
                    began < member.started_at + kProcessStartTime,
                kNotRunning)
        .Unless(member.local_faults.Overlap(began - kProcessStartTime, Now()) ||
                    member.host->disk_stalled_until > began - kProcessStartTime,
                "its own machine is faulty")
        .Unless(served_at == kNever || !member.in_cluster || (member.may_fail && world.recovering),
                "it is joining or leaving")
        .Unless(world.full_disks.Overlap(served_at, Now()) &&
                    !(member.isolated_at + kProcessStartTime < began),
                "it may have left its clients to a quorum, for lack of space")
        .Unless(world.skips.Overlap(began, Now()), kTimeSkipped);
  };
  const Endpoint endpoint = {member.name(),
                             std::make_shared<EtcdClient>(member.Address(), world.RootUser())};
  if (world.settings.auth) {
    const bool is_in = endpoint.client->LogIn(kPassword);
    if (!excuse(Judge<"G16/member-refuses-login">()).Expect(is_in, "at {}", member.name())) return;
    if (member.isolated_at + kProcessStartTime < began) kLoginWithoutQuorum.Reach();
  }
  auto request = RequestFor<etcdserverpb::RangeRequest>("/started");
  request.set_serializable(true);
  const absl::Status status = ReadAndRecord(world, endpoint, request.key(), request);
  excuse(Judge<"G16/member-fails-stale-read">())
      .Unless(absl::IsUnauthenticated(status) && world.MayHaveEndedToken(began), kTokenEnded)
      .Expect(status.ok(), "at {}: {}", member.name(), status.ToString());
  if (status.ok()) served_at = began;
  if (status.ok() && member.isolated_at + kProcessStartTime < began) kServesWithoutQuorum.Reach();
}

void ProbeAgent(World& world, Moment& first_served_at, Dice& dice) {
  const AgentMachine& agent = world.agent;
  const Moment began = Now();
  const Endpoint endpoint = {
      "the agent", std::make_shared<EtcdClient>(LoopbackFor(ThisProcess(), kAgentPort), ""), true};
  auto request = RequestFor<etcdserverpb::RangeRequest>(kFreeConfig);
  request.set_serializable(dice.OneIn(2));
  const absl::Status status = ReadAndRecord(world, endpoint, kFreeConfig, request);
  if (status.ok()) first_served_at = std::min(first_served_at, Now());
  Judge<"G16/agent-fails-read">()
      .Unless(agent.process == nullptr || !agent.process->alive() || agent.asked_to_stop ||
                  began < agent.started_at + kProcessStartTime,
              kNotRunning)
      .Unless(began < first_served_at, "it has never had the data")
      .Unless(world.skips.Overlap(began, Now()), kTimeSkipped)
      .Expect(status.ok(), "{}", status.ToString());
  if (status.ok() && std::ranges::none_of(world.cluster.machines(), &Member::running))
    kAgentServesAlone.Reach();
}

void RestartReaders(World& world, bool reboots) {
  LogStory("{} all readers", reboots ? "reboots the machines of" : "kills");
  std::vector<Process*> readers = {world.agent.process, world.logins.process};
  for (const Service& service : world.services) {
    readers.push_back(service.process);
    world.seen.incidents.push_back({Incident::Kind::kAccident, service.host->name, Now()});
  }
  std::erase(readers, nullptr);
  for (Process* const reader : readers) {
    if (reboots) CutPower(reader->host);
    reboots ? Boot(reader->host) : Kill(reader);
  }
}

}  // namespace

void StartReadProbe(World& world, Dice dice) {
  for (const Member& member : world.cluster.machines()) {
    Spawn([&world, &member, own = dice.Fork()]() mutable {
      for (Moment served_at = kNever; !world.settling; Sleep(own.Seconds(1, 4))) {
        if (member.in_cluster) ProbeMember(world, member, served_at);
      }
    });
  }
  Spawn([&world, dice]() mutable {
    for (Moment first_served_at = kNever; !world.settling; Sleep(dice.Seconds(1, 4))) {
      if (world.agent.host != nullptr)
        RunProcess(world.agent.host, [&] { ProbeAgent(world, first_served_at, dice); });
    }
  });
}

void CauseOutage(World& world, Dice /*dice*/, const StepOptions& options) {
  const OperatorLock recovering(world.recovering);
  const OperatorLock cutting(world.cutting);
  const Periods::Scope fault(world.faults);
  const std::string& of = options.Text("of");
  const absl::Duration length = options.Time("length");
  LogStory("takes the {} away for {}", of, absl::FormatDuration(length));
  const std::vector<Member*> members = world.cluster.Members();
  for (Member* const member : members) {
    if (of == "members") Cluster::Disable(member);
    if (of == "quorum" && members.size() > 1) member->isolated_at = Now();
    for (const Member* other : members) SetLinkCut(member->host, other->host, of == "quorum");
    for (const Host* client : world.client_hosts) {
      SetLinkCut(member->host, client, of == "network");
      SetLinkCut(client, member->host, of == "network");
    }
  }
  const absl::Duration part = std::min(length / 4, kOutagePartMax);
  for (const bool is_first_half : {true, false}) {
    Sleep(part);
    if (length / 4 > part) world.Skip(length / 2 - 2 * part);
    Sleep(part);
    if (is_first_half && options.Text("readers") != "stay")
      RestartReaders(world, options.Text("readers") == "reboot");
  }
  if (length >= absl::Hours(2)) kOutageOfHours.Reach();
  LogStory("ends the outage");
  HealLinks();
  for (Member* const member : members) {
    member->isolated_at = kNever;
    world.cluster.Enable(member);
  }
}

}  // namespace holdfast::simulation
