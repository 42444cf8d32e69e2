#include "tests/simulation/world.h"

#include <fmt/ranges.h>
#include <spdlog/details/null_mutex.h>
#include <spdlog/sinks/base_sink.h>
#include <spdlog/spdlog.h>

#include <algorithm>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/synchronization/mutex.h"
#include "client/call/grpc_use.h"
#include "client/call/steady_timers.h"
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

[[noreturn]] void EndRun() {
  WriteLine(kEndLine, fmt::format("{} {}", TraceDigest(), absl::ToDoubleSeconds(Now())));
  ExitSimulation(0);
}

[[noreturn]] void CheckAndExit(const World& world) {
  for (const auto check :
       {CheckReads, CheckWrites, CheckWatches, CheckLifetimes, CheckRollouts, CheckCaches}) {
    check(world);
  }
  EndRun();
}

int Operate(uint64_t seed, const Plan& plan) {
  World world(plan.settings, Dice(seed));
  world.Require("the first write", [&] {
    return world.RunQuietly({"put", "/started", "yes"}).ok();
  });
  SetUpAccess(world);
  SetUpConfiguration(world);
  const Moment start = Now();
  int running = 0;
  for (const Step& step : plan.steps) {
    Sleep(start + step.at - Now());
    WriteEvent(kLogLine, fmt::format("step {}", step.name));
    ++running;
    Spawn([&world, &running, step] {
      step.action(world, Dice(step.seed));
      --running;
    });
  }
  Sleep(start + plan.settings.length - Now());
  while (running > 0) Sleep(kAwaitPoll);
  world.settling = true;
  for (const auto settle : {SettleCluster, SettleConfiguration, SettleServices, SettleAgent,
                            SettleLifetimes, SettleSpace, CompareMembers}) {
    settle(world);
  }
  CheckAndExit(world);
}

}  // namespace

bool Periods::Overlap(Moment from, Moment to) const {
  return std::ranges::any_of(
      all_, [&](const auto& period) { return period.first <= to && period.second >= from; });
}

OperatorLock::OperatorLock(bool& taken) : taken_(taken) {
  while (taken_) Sleep(kLockPoll);
  taken_ = true;
}

World::World(const Settings& run_settings, Dice dice)
    : settings(run_settings), cluster(run_settings, dice) {}

bool World::IsHealthy(Moment from, Moment to) const {
  return !faults.Overlap(from - kHealingTime, to) && !recoveries.Overlap(from - kHealingTime, to);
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

ClientOptions World::LibraryOptions() const {
  ClientOptions options;
  options.endpoints = cluster.Endpoints();
  options.disk_dir = ThisProcess()->host->name + "/cache";
  options.handle_termination = false;
  if (settings.auth) options.credentials = Credentials::Password("root", kPassword);
  return options;
}

CommandResult World::RunQuietly(std::vector<std::string> arguments) {
  std::vector<std::string> endpoints;
  for (const Member* member : cluster.Members()) endpoints.push_back(member->Address());
  arguments.insert(arguments.begin(), fmt::format("--endpoints={}", fmt::join(endpoints, ",")));
  if (settings.auth) arguments.insert(arguments.begin(), fmt::format("--user=root:{}", kPassword));
  return RunHoldfastctl(std::move(arguments));
}

CommandResult World::Run(const std::vector<std::string>& arguments) {
  std::vector<std::string> shown(arguments.size());
  std::ranges::transform(arguments, shown.begin(), AbbreviateValue);
  LogStory("$ holdfastctl {}", fmt::join(shown, " "));
  CommandResult result = RunQuietly(arguments);
  const std::string text(
      absl::StripAsciiWhitespace(result.output.empty() ? result.errors : result.output));
  const std::string last_line = text.substr(text.rfind('\n') + 1, kOutputBytesLogged);
  LogStory("  {} exits with {}: {}", arguments.front(), result.exit_code, last_line);
  return result;
}

bool World::Await(std::string_view violation, const std::string& what,
                  const std::function<bool()>& holds) {
  const Moment began = Now();
  while (!holds()) {
    if (Now() - began > kRecoveryTime && !faults.Overlap(Now() - kRecoveryTime, Now())) {
      ReportViolation(violation, "waited in vain for {}, from {} to {}", what, SecondsText(began),
                      SecondsText(Now()));
      return false;
    }
    Sleep(std::min(kAwaitPoll + (Now() - began) / 10, 5 * kAwaitPoll));
  }
  return true;
}

void World::Require(const std::string& what, const std::function<bool()>& holds) {
  const auto with_space = [&] {
    if (holds()) return true;
    if (may_lack_space &&
        RunQuietly({"alarm", "list"}).output.find("NOSPACE") != std::string::npos) {
      // These are the steps of "Recover from NOSPACE" in docs/run/maintain.md.
      const Periods::Scope compaction(compactions);
      Run({"compact", "--all"});
      Run({"defrag"});
      Run({"alarm", "disarm"});
    }
    return false;
  };
  if (!Await("G13/recovery-stalls", what, with_space)) CheckAndExit(*this);
}

void RunPlan(uint64_t seed, const Plan& plan) {
  RunSimulation(seed, [seed, &plan] {
    absl::SetMutexDeadlockDetectionMode(absl::OnDeadlockCycle::kIgnore);
    spdlog::set_default_logger(std::make_shared<spdlog::logger>("", std::make_shared<TraceSink>()));
    // gRPC would otherwise shut down and start again between two clients.
    const internal::GrpcUse grpc;
    // All clients of a real process share this thread, so it must not belong to one that is killed.
    const auto timers = internal::SteadyTimers::Shared();
    const Process* const process = StartProcess(AddHost("operator"), "operator",
                                                [seed, &plan] { return Operate(seed, plan); });
    Sleep(kRunTimeMax);
    ReportViolation("G13/operator-hangs",
                    "a command has not returned; --trace shows the operator's stacks");
    PrintStacksAndStop(process);
    EndRun();
  });
}

}  // namespace holdfast::simulation
