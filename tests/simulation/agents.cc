// Steps that run the agent, and restart it as a service manager would.
#include <fmt/ranges.h>

#include <utility>

#include "agent/agent.h"
#include "agent/start/sockets.h"
#include "base/check.h"
#include "base/log.h"
#include "base/strings.h"
#include "tests/simulation/data_clients.h"
#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

constexpr absl::Duration kAgentPoll = absl::Milliseconds(500);

std::string AgentFile(const World& world) {
  const std::string login =
      fmt::format(R"("credentials": {{"user": "root", "password": "{}"}},)", kPassword);
  const std::string by_token =
      fmt::format(R"(, {{"address": "127.0.0.1:{}", "readers": "by-token"}})", kAgentTokenPort);
  const std::string sites =
      fmt::format(R"("site_agents": ["{}"],)", fmt::join(world.SiteAddresses(), R"(", ")"));
  const char* const guards =
      world.agent.guards_off ? "" : R"(, "hold_if_deletes": 0.3, "hold_if_grows": 2)";
  return fmt::format(
      R"({{"endpoints": ["{}"], "disk_dir": "{}/cache", "name": "agent", {} {}
          "listen": [{{"address": "127.0.0.1:{}", "readers": "anybody"}}{}],
          "prefixes": [{{"prefix": "{}", "hold_if_deletes": 1, "hold_if_grows": 1e9}},
                       {{"prefix": "{}"{}}}, {{"prefix": "/kv/"{}}},
                       {{"prefix": "{}", "workers_kv": true{}}}, {{"prefix": "{}"}}]}})",
      fmt::join(world.cluster.Endpoints(), R"(", ")"), world.agent.host->name,
      world.settings.auth ? login : "", world.sites.empty() ? "" : sites, kAgentPort,
      world.settings.auth ? by_token : "", kData, kConfig, guards, guards, kSessions, guards,
      kFollowed);
}

}  // namespace

int RunAgent(const std::string& settings, const bool& asked_to_stop) {
  absl::StatusOr<agent::Config> config = agent::ParseConfig(settings, "agent.json");
  if (!config.ok()) LOG_ERROR("{}", base::Message(config.status()));
  CHECK(config.ok());
  auto directory = agent::Directory::Acquire(config->client.disk_dir, base::OwnedFd());
  auto sockets =
      agent::OpenSockets(config->listeners, {}, /*by_predecessor=*/false, /*managed=*/false);
  CHECK(directory.ok() && sockets.ok());
  auto* const running = new agent::Agent(base::Runtime::System(), *std::move(config),
                                         *std::move(directory), *std::move(sockets));
  CHECK(running->Serve(agent::Predecessor(base::OwnedFd())).ok());
  while (!asked_to_stop) Sleep(kAgentPoll);
  running->Stop();
  return 0;
}

void StartAgent(World& world, Dice dice) {
  AgentMachine& machine = world.agent;
  machine.host = world.AddClientHost("agent", dice);
  machine.host->may_lose_power = true;
  machine.guards_off = dice.OneIn(2);
  LogStory("starts the agent, with its guards for Workers KV {}",
           machine.guards_off ? "off" : "on");
  Spawn([&world, &machine] {
    for (;; Sleep(kAgentPoll)) {
      if (!machine.host->up || (machine.process != nullptr && machine.process->alive())) continue;
      machine.started_at = Now();
      machine.asked_to_stop = false;
      machine.process = StartProcess(
          machine.host, "agent", [&] { return RunAgent(AgentFile(world), machine.asked_to_stop); });
    }
  });
}

// This counts as a fault, because the agent's callers cannot distinguish it from a fault of the
// cluster.
void RestartAgent(World& world, Dice dice) {
  if (world.agent.process == nullptr) return;
  const Periods::Scope fault(world.faults);
  const bool kills = dice.OneIn(2);
  LogStory("{} the agent", kills ? "kills" : "restarts");
  world.agent.asked_to_stop = true;
  if (!kills) return;
  world.seen.incidents.push_back({Incident::Kind::kAccident, world.agent.host->name, Now()});
  Kill(world.agent.process);
}

void SettleAgent(World& world) {
  if (world.agent.host == nullptr) return;
  RunProcess(world.agent.host, [&world] {
    const Endpoint endpoint = OpenEndpoints(world, world.RootUser()).back();
    for (const char* range : {kData, kFreeConfig}) {
      world.Await(Judge<"G13/agent-stays-behind">(),
                  fmt::format("a linearizable read of {} from the agent's mirror", range), [&] {
                    return ReadAndRecord(world, endpoint, range,
                                         RequestFor<etcdserverpb::RangeRequest>(range))
                               .ok() &&
                           world.seen.reads.back().linearizable;
                  });
    }
  });
}

}  // namespace holdfast::simulation
