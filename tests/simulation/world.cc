#include "tests/simulation/world.h"

#include <fmt/ranges.h>
#include <spdlog/details/null_mutex.h>
#include <spdlog/sinks/base_sink.h>
#include <spdlog/spdlog.h>

#include <algorithm>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/synchronization/mutex.h"
#include "base/invariant.h"
#include "client/call/grpc_use.h"
#include "client/call/steady_timers.h"
#include "client/config/endpoint.h"
#include "client/reach/learned_endpoints.h"
#include "tests/simulation/check_in_tap.h"
#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

constexpr absl::Duration kLockPoll = absl::Milliseconds(200);
constexpr absl::Duration kAwaitPoll = absl::Seconds(1);
// Steps wait for each other, and some take minutes.
constexpr absl::Duration kRunTimeMax = absl::Minutes(30);
constexpr size_t kOutputBytesLogged = 200;

const State kSnapshotInstalled("a member installs a snapshot");
const State kRelayUsed("a member is reached only through a relay");
const State kTornWriteCutOff("a member cuts a torn write off its log");

// Copies the programs' logs into the trace. Some lines also mark a state as reached, but no checker
// reads them.
class TraceSink final : public spdlog::sinks::base_sink<spdlog::details::null_mutex> {
  void sink_it_(const spdlog::details::log_msg& message) override {
    const std::string_view text(message.payload.data(), message.payload.size());
    WriteEvent(kLogLine, text);
    for (const auto& [words, state] : {std::pair{"has installed the snapshot", &kSnapshotInstalled},
                                       {"is reached only through", &kRelayUsed},
                                       {"unfinished write cut off", &kTornWriteCutOff}}) {
      if (text.find(words) != std::string_view::npos) state->Reach();
    }
  }
  void flush_() override {}
};

absl::Duration skipped_time;

[[noreturn]] void EndRun(bool hangs) {
  Judge<"G13/operator-hangs">().Expect(
      !hangs, "a command has not returned; --trace shows the operator's stacks");
  WriteCaseCounts();
  WriteLine(kEndLine,
            fmt::format("{} {}", TraceDigest(), absl::ToDoubleSeconds(Now() - skipped_time)));
  ExitSimulation(0);
}

int Operate(uint64_t seed, const Plan& plan) {
  World world(plan.settings, Dice(seed));
  world.Require("the first write", [&] {
    return world.RunQuietly({"put", "/started", "yes"}).ok();
  });
  // The checkers rely on a history that lags by at most kWatchLag, but its first login may fail.
  world.Require("the history", [&] { return world.cluster.store().timeline.last() > 1; });
  SetUpAccess(world);
  SetUpConfiguration(world);
  SetUpAccounts(world);
  SetUpFleet(world);
  SetUpSiteAgents(world, Dice(seed));
  const Moment start = Now();
  int running = 0;
  for (const Step& step : plan.steps) {
    Sleep(start + step.at - Now());
    WriteEvent(kLogLine, fmt::format("step {}", step.name));
    ++running;
    Spawn([&world, &running, step] {
      StepKinds().at(step.name).Run(world, Dice(step.seed.value_or(0)), step.options);
      --running;
    });
  }
  Sleep(start + plan.settings.length - Now());
  while (running > 0) Sleep(kAwaitPoll);
  world.settling = true;
  for (const auto settle :
       {SettleCluster, SettleConfiguration, SettleServices, SettleAgent, SettleFollowers,
        SettleLifetimes, SettleSpace, SettleCounts, CompareMembers}) {
    settle(world);
  }
  CheckAndExit(world);
}

}  // namespace

void CheckAndExit(const World& world) {
  for (const auto check : {CheckReads, CheckWrites, CheckWatches, CheckLifetimes, CheckRollouts,
                           CountRollouts, CheckCommands, CheckCaches}) {
    check(world);
  }
  EndRun(/*hangs=*/false);
}

void RunProcess(Host* host, const std::function<void()>& body) {
  const Process* const process = StartProcess(host, host->name, [&body] {
    body();
    return 0;
  });
  while (process->alive()) Sleep(kLockPoll);
}

OperatorLock::OperatorLock(bool& taken) : taken_(taken) {
  while (taken_) Sleep(kLockPoll);
  taken_ = true;
}

World::World(const Settings& run_settings, Dice dice)
    : settings(run_settings), cluster(run_settings, dice) {
  // Leaves out the part of an address that identifies the caller (AddressFor).
  internal::recorded_name_of = [](const internal::Endpoint& endpoint) {
    return "10.0.0" + endpoint.name.substr(endpoint.name.rfind('.'));
  };
  internal::dialed_url_of = [](const std::string& url) {
    const int caller = ThisProcess()->id;
    return fmt::format("http://10.{}.{}{}", caller / 256, caller % 256, url.substr(url.rfind('.')));
  };
}

bool World::AreSiteAgentsHealthy(Moment from, Moment to) const {
  return std::ranges::none_of(sites, [since = from - kHealingTime, to](const SiteAgent& site) {
    return site.down.Overlap(since, to) || site.cut_off.Overlap(since, to);
  });
}

bool World::IsHealthy(Moment from, Moment to) const {
  return !faults.Overlap(from - kHealingTime, to) && !recoveries.Overlap(from - kHealingTime, to);
}

const Store* World::StoreDuring(Moment from, Moment to) const {
  const auto& stores = cluster.stores();
  const auto store = std::find_if(stores.rbegin(), stores.rend(),
                                  [to](const Store& one) { return one.began_at <= to; });
  return store != stores.rend() && store->serves_since <= from && !old_members.Overlap(from, to)
             ? &*store
             : nullptr;
}

bool World::MayHaveEndedToken(Moment login) const {
  // During a fault, a member may issue a token without knowing of an earlier command.
  const Moment known_until = IsHealthy(login, login) ? login - kWatchLag : -kNever;
  return token_changes.Overlap(known_until, Now()) || StoreDuring(login, Now()) == nullptr;
}

void World::Skip(absl::Duration length) {
  const Periods::Scope fault(faults);
  const Periods::Scope skip(skips);
  LogStory("lets {} pass", absl::FormatDuration(length));
  SkipTime(length);
  skipped_time += length;
}

std::string World::NewValue(std::string_view label) {
  return fmt::format("{}-{}", label, ++values_made);
}

Host* World::AddClientHost(std::string_view stem, Dice& dice) {
  const auto alike = std::ranges::count_if(
      client_hosts, [stem](const Host* host) { return host->name.starts_with(stem); });
  Host* const host = client_hosts.emplace_back(AddHost(fmt::format("{}{}", stem, alike + 1)));
  host->sync_time = dice.Seconds(0.0002, 0.005);
  host->distance = settings.distant ? dice.Seconds(0.001, 0.04) : absl::Microseconds(100);
  if (settings.delays_threads) host->thread_delay = dice.Seconds(0.0001, 0.005);
  return host;
}

void World::StartClient(std::string_view stem, Dice dice, const std::function<void(Dice)>& body) {
  Host* const host = AddClientHost(stem, dice);
  LogStory("starts {}", host->name);
  StartProcess(host, host->name, [body, dice] {
    body(dice);
    return 0;
  });
}

std::vector<std::string> World::SiteAddresses() const {
  std::vector<std::string> addresses;
  addresses.reserve(sites.size());
  for (const SiteAgent& site : sites)
    addresses.push_back(AddressFor(ThisProcess(), site.host, kSiteAgentPort));
  return addresses;
}

ClientOptions World::LibraryOptions() const {
  ClientOptions options;
  options.endpoints = cluster.Endpoints();
  options.site_agents = SiteAddresses();
  options.disk_dir = ThisProcess()->host->name + "/cache";
  options.handle_termination = false;
  if (settings.auth) options.credentials = Credentials::Password("root", kPassword);
  return options;
}

CommandResult World::RunQuietly(std::vector<std::string> arguments, std::string endpoints) {
  if (endpoints.empty()) {
    for (const Member* member : cluster.Members())
      endpoints += (endpoints.empty() ? "" : ",") + member->Address();
  }
  arguments.insert(arguments.begin(), "--endpoints=" + endpoints);
  if (settings.auth) arguments.insert(arguments.begin(), fmt::format("--user=root:{}", kPassword));
  Invocation& invocation = seen.invocations.emplace_back(Invocation{{}, Now()});
  std::ranges::transform(arguments, std::back_inserter(invocation.arguments), AbbreviateValue);
  CommandResult result = RunHoldfastctl(std::move(arguments));
  invocation.ended = Now();
  return result;
}

CommandResult World::Run(const std::vector<std::string>& arguments) { return RunAt("", arguments); }

CommandResult World::RunAt(const std::string& endpoints,
                           const std::vector<std::string>& arguments) {
  std::vector<std::string> shown(arguments.size());
  std::ranges::transform(arguments, shown.begin(), AbbreviateValue);
  LogStory("$ holdfastctl {}", fmt::join(shown, " "));
  // These commands end a quarantine, so a service may then try its data again.
  for (const char* word : {"accept", "--accept", "push", "--push", "undo", "rollback", "halt"}) {
    if (std::ranges::count(arguments, word) == 0) continue;
    for (Service& service : services) service.crashes.clear();
  }
  CommandResult result = RunQuietly(arguments, endpoints);
  const std::string text(
      absl::StripAsciiWhitespace(result.output.empty() ? result.errors : result.output));
  const std::string last_line = text.substr(text.rfind('\n') + 1, kOutputBytesLogged);
  LogStory("  {} exits with {}: {}", arguments.front(), result.exit_code, last_line);
  return result;
}

bool World::Await(const Case& check, const std::string& what, const std::function<bool()>& holds) {
  const Moment began = Now();
  bool is_done = holds();
  for (; !is_done; is_done = holds()) {
    if (Now() - began > kRecoveryTime && !faults.Overlap(Now() - kRecoveryTime, Now())) break;
    Sleep(std::min(kAwaitPoll + (Now() - began) / 10, 5 * kAwaitPoll));
  }
  return check.Expect(is_done, "waited in vain for {} since {}", what, SecondsText(began));
}

void World::Require(const std::string& what, const std::function<bool()>& holds) {
  const auto with_space = [&] {
    if (holds()) return true;
    if (MayLackSpace(Now(), Now()) &&
        RunQuietly({"alarm", "list"}).output.find("NOSPACE") != std::string::npos) {
      // These are the steps of "Recover from NOSPACE" in docs/run/maintain.md.
      const Periods::Scope compaction(compactions);
      Run({"compact", "--all"});
      Run({"defrag"});
      Run({"alarm", "disarm"});
    }
    return false;
  };
  if (!Await(Judge<"G13/recovery-stalls">(), what, with_space)) CheckAndExit(*this);
}

void RunPlan(uint64_t seed, const Plan& plan) {
  RunSimulation(seed, [seed, &plan] {
    base::invariants_are_fatal = true;
    if (plan.settings.staged || plan.settings.fleet) TapCheckIns();
    if (plan.settings.switches_at_locks) SwitchAtLocks();
    absl::SetMutexDeadlockDetectionMode(absl::OnDeadlockCycle::kIgnore);
    spdlog::set_default_logger(std::make_shared<spdlog::logger>("", std::make_shared<TraceSink>()));
    // gRPC would otherwise shut down and start again between two clients.
    const internal::GrpcUse grpc;
    // All clients of a real process share this thread, so it must not belong to one that is killed.
    const auto timers = internal::SteadyTimers::Shared();
    const Process* const process = StartProcess(AddHost("operator"), "operator",
                                                [seed, &plan] { return Operate(seed, plan); });
    // Many short sleeps leave out the time that is skipped.
    for (absl::Duration left = kRunTimeMax; left > absl::ZeroDuration(); left -= kAwaitPoll)
      Sleep(kAwaitPoll);
    PrintStacksAndStop(process);
    EndRun(/*hangs=*/true);
  });
}

}  // namespace holdfast::simulation
