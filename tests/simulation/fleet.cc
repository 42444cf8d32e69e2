// The fleet's processes, which check that they can start and have the current data (G16, G17).
#include "tests/simulation/fleet.h"

#include <fmt/ranges.h>
#include <unistd.h>

#include <utility>

#include "client/common/closing_after_error.h"
#include "holdfast/client.h"
#include "tests/simulation/steps.h"
#include "tests/simulation/values.h"
#include "tests/simulation/world.h"

namespace holdfast::simulation {
namespace {

constexpr absl::Duration kFleetRequestInterval = absl::Milliseconds(500);
// In a healthy cluster, a running reader must have a change within this time.
constexpr absl::Duration kUpdateTime = absl::Seconds(10);
constexpr absl::Duration kRestartPauseMax = absl::Seconds(4);
constexpr absl::Duration kSmokeCheckTime = absl::Seconds(15);
constexpr int kAborted = 134;
constexpr std::string_view kBadDataIsStored = "the stored data harms it, or fails its check";

const State kLargeFleet("a fleet has 20 processes or more");

class FleetProcess {
 public:
  FleetProcess(World& world, FleetService& service, FleetMachine& machine)
      : world_(world), service_(service), machine_(machine) {}

  // Returns the exit code.
  int Run(const std::string& name, bool is_parent, absl::Duration lifetime) {
    if (!Open(name)) return 1;
    const Moment opened_at = Now();
    for (bool is_first = true;
         Now() < opened_at + lifetime && !machine_.is_stopped && !world_.settling;
         is_first = false) {
      const bool reads =
          !is_parent && service_.reads != "never" && (is_first || service_.reads != "at-start");
      if (reads && !Serve(is_first)) return ExitWithError();
      if (!is_parent && !is_harmed_) machine_.answered_at = Now();
      Sleep(std::min(kFleetRequestInterval, lifetime));
      if (Now() > opened_at + kCachingTime && !fleet_.bad_data.Overlap(began_, Now()))
        machine_.has_good_cache = true;
    }
    return 0;
  }

 private:
  // The library would report the code from a handler of exit(), which all simulated processes
  // share.
  int ExitWithError() {
    const internal::ClosingAfterError after_error;
    client_.reset();
    return 1;
  }

  bool Open(const std::string& name) {
    ClientOptions options = world_.LibraryOptions();
    options.name = name;
    options.labels = {{"tier", service_.tier}};
    options.prefixes = {{kFleet, service_.has_guards ? Policy::FailStatic() : Policy::Latest()}};
    if (service_.harm == "reject" && service_.reads != "live")
      options.prefixes.front().policy.Validate(
          [this](const auto&, const MirrorSnapshot& after) { return Validate(after); });
    auto opened = Client::Open(options);
    absl::Status status = opened.status();
    if (opened.ok()) client_ = *std::move(opened);
    if (status.ok() && (service_.reads == "live" || service_.idle_parent)) {
      live_ =
          client_->Open<int>(service_.key, [this](std::string_view value) -> absl::StatusOr<int> {
            if (service_.harm == "reject" && Harms(std::string(value)))
              return absl::InvalidArgumentError("bad value");
            return 0;
          });
      status = live_.status();
    }
    const Case start = world_.IsHealthy(began_, Now())
                           ? Judge<"G17/service-cannot-start">()
                           : Judge<"G16/service-cannot-start">().Unless(
                                 !machine_.has_good_cache, "it has never had valid data");
    return start.Unless(fleet_.bad_data.Overlap(began_ - kWatchLag, Now()), kBadDataIsStored)
        .Unless(machine_.away.Overlap(began_, Now()) || world_.skips.Overlap(began_, Now()),
                "its machine was suspended")
        .Expect(status.ok(), "{}", status.ToString());
  }

  absl::Status Validate(const MirrorSnapshot& data) {
    if (client_ != nullptr && std::exchange(fleet_.next_check_is_slow, false))
      Sleep(absl::Milliseconds(500));
    const std::string value(data.Find(service_.key).value_or(EntryView()).value);
    const bool lacks_file = value.starts_with("includes") && !data.Find(kIncludedKey).has_value();
    return Harms(value) || lacks_file || fleet_.checks_fail
               ? absl::InvalidArgumentError("the check fails")
               : absl::OkStatus();
  }

  // Returns whether the value is harmful, and records the harm.
  bool Harms(const std::string& value) {
    if (!IsHarmful(value)) return false;
    const auto& stored = world_.cluster.store().timeline.VersionsOf(service_.key);
    if (std::ranges::count(stored, value, &Version::value) == 0 && service_.harm != "reject")
      service_.harmed_on_trial[value].insert(ThisProcess()->id);
    if (!std::exchange(is_harmed_, true)) LogStory("is harmed by {}", value);
    machine_.was_harmed = machine_.was_harmed || service_.harm != "reject";
    return true;
  }

  // Handles one request. Returns false if the process gives up.
  bool Serve(bool is_first) {
    Mirror& mirror = *client_->mirror(kFleet);
    const Result<std::optional<Entry>> read = mirror.Get(service_.key);
    if (!Judge<"G16/mirror-fails-read">().Expect(read.ok(), "{}", read.status().ToString()))
      return true;
    const std::string value = read->value.value_or(Entry()).value;
    if (!read->fresh.trial()) Record(value, read->fresh, is_first);
    if (service_.harm == "reject")
      return Judge<"G5/rejected-data-is-served">().Expect(!IsHarmful(value), "it served {}", value);
    if (!Harms(value)) return true;
    if (service_.harm == "crash") _exit(kAborted);
    if (service_.harm == "report") mirror.MarkBad("many requests fail");
    return service_.harm != "exit";
  }

  void Record(const std::string& value, const Freshness& fresh, bool is_first) {
    ObservedRead& read = world_.seen.reads.emplace_back(
        ObservedRead{.user = "",
                     .path = ThisProcess()->name,
                     .range = service_.key,
                     .began = Now(),
                     .ended = Now(),
                     .revision = static_cast<int64_t>(fresh.revision()),
                     .from_mirror = true});
    if (!value.empty()) read.values[service_.key] = value;
    if (fresh.proof() == Proof::kProven) read.age = fresh.MaxAge();
    const Moment due = is_first ? began_ - kWatchLag : Now() - kUpdateTime;
    const bool reports_hold = service_.has_guards && fresh.superseded();
    const Case current = Judge<"G17/read-is-outdated">()
                             .Unless(!world_.IsHealthy(due, Now()), kDuringFault)
                             .Unless(fleet_.bad_data.Overlap(due, Now()), kBadDataIsStored)
                             .Unless(machine_.away.Overlap(std::max(due, began_), Now()),
                                     "its machine was suspended")
                             .Unless(reports_hold && fleet_.large_edits.Overlap(due, Now()),
                                     "its owner has chosen guards, and it reports their rejection")
                             .Unless(reports_hold && (machine_.kills > 0 || machine_.was_harmed),
                                     "its owner has chosen probation, and it reports a quarantine");
    read.requirements.push_back({.check = current, .time = due});
  }

  World& world_;
  Fleet& fleet_ = world_.fleet;
  FleetService& service_;
  FleetMachine& machine_;
  const Moment began_ = Now();
  bool is_harmed_ = false;
  std::unique_ptr<Client> client_;
  absl::StatusOr<Live<int>> live_;
};

// Keeps one process of the service running, as a service manager or cron does.
void KeepRunning(World& world, FleetService& service, FleetMachine& machine,
                 const std::string& name, bool is_parent, Dice dice) {
  for (Sleep(dice.Seconds(0, 1)); !world.settling; Sleep(service.pause)) {
    while (machine.away.Overlap(Now(), Now())) Sleep(kFleetRequestInterval);
    const absl::Duration lifetime =
        is_parent ? kNever : service.lifetime * dice.Pick({0.8, 0.9, 1.0});
    Process* const process = machine.processes.emplace_back(StartProcess(machine.host, name, [&] {
      const int code = FleetProcess(world, service, machine).Run(name, is_parent, lifetime);
      // The library does not wait for its last message while other clients are open.
      Sleep(absl::Milliseconds(250));
      return code;
    }));
    while (process->alive()) Sleep(kFleetRequestInterval);
    if (process->exit_code != 0) Sleep(kRestartPauseMax * dice.Pick({0.25, 1.0}));
  }
}

absl::Status RunSmokeCheck(FleetMachine& machine, bool restarts) {
  const Moment deadline = Now() + kSmokeCheckTime;
  LogStory("runs its check");
  if (restarts) {
    for (; machine.away.Overlap(Now(), Now()); Sleep(kFleetRequestInterval)) {
      if (Now() >= deadline) return absl::FailedPreconditionError("the restart fails");
    }
    machine.is_stopped = true;
    while (std::ranges::any_of(machine.processes, &Process::alive) && Now() < deadline)
      Sleep(kFleetRequestInterval / 5);
    machine.is_stopped = false;
  }
  for (const Moment asked_at = Now(); Now() < deadline; Sleep(kFleetRequestInterval)) {
    if (machine.answered_at > asked_at) return absl::OkStatus();
  }
  return absl::FailedPreconditionError("the test instance does not answer");
}

// Does what `holdfastctl canary` does, which needs a child process.
[[noreturn]] void RunSmokeCanary(World& world, const StepOptions& step) {
  std::unique_ptr<Client> client;
  const auto check = [&](const MirrorSnapshot&, const MirrorSnapshot&) {
    FleetMachine* const machine = world.fleet.FirstMachineOf(step.Text("service"));
    if (client == nullptr || client->mirror(kFleet)->status().trial == 0) return absl::OkStatus();
    return machine != nullptr ? RunSmokeCheck(*machine, step.Flag("restarts"))
                              : absl::FailedPreconditionError("there is no test instance");
  };
  ClientOptions options = world.LibraryOptions();
  options.name = "canary";
  options.labels = {{"canary", "yes"}, {"check", "smoke"}};
  options.prefixes = {{kFleet, Policy::Latest().MemoryOnly().Validate(check, 2 * kSmokeCheckTime)}};
  while (client == nullptr) {
    if (auto opened = Client::Open(options); opened.ok()) client = *std::move(opened);
    Sleep(kFleetRequestInterval);
  }
  while (true) Sleep(absl::Hours(1));
}

}  // namespace

FleetMachine* Fleet::FirstMachineOf(const std::string& service) {
  const auto found = std::ranges::find(services, service, &FleetService::name);
  return found == services.end() || found->machines.empty() ? nullptr : &found->machines.front();
}

void DeployService(World& world, Dice dice, const StepOptions& options) {
  FleetService& service = world.fleet.services.emplace_back(
      FleetService{.name = options.Text("service"),
                   .key = kFleet + options.Text("key"),
                   .reads = options.Text("reads"),
                   .harm = options.Text("harm"),
                   .workers = options.Number("workers"),
                   .lifetime = options.Time("lifetime"),
                   .pause = options.Time("pause"),
                   .idle_parent = options.Flag("idle_parent"),
                   .names_by_site = options.Flag("names_by_site"),
                   .has_guards = options.Text("policy") == "fail-static",
                   .tier = options.Text("tier")});
  LogStory("deploys {}", options.texts);
  for (int number = 0; number < options.Number("machines"); ++number) {
    FleetMachine& machine =
        service.machines.emplace_back(FleetMachine{world.AddClientHost("node", dice)});
    const std::string site(1 + number / 26, static_cast<char>('a' + number % 26));
    const std::string name =
        service.name + "-" + (service.names_by_site ? site : std::to_string(number + 1));
    for (int worker = service.idle_parent ? 0 : 1; worker <= service.workers; ++worker) {
      Spawn([&world, &service, &machine, name, worker, own = dice.Fork()] {
        KeepRunning(world, service, machine, name, worker == 0, own);
      });
    }
  }
  size_t processes = 0;
  for (const FleetService& one : world.fleet.services)
    processes += one.machines.size() * one.workers;
  if (processes >= 20) kLargeFleet.Reach();
}

void StartSmokeCheck(World& world, Dice dice, const StepOptions& options) {
  world.StartClient("canary", dice, [&world, options](Dice) { RunSmokeCanary(world, options); });
}

void DisturbMachine(World& world, Dice /*dice*/, const StepOptions& options) {
  FleetMachine* const machine = world.fleet.FirstMachineOf(options.Text("service"));
  if (machine == nullptr || machine->away.Overlap(Now(), Now())) return;
  const std::string& how = options.Text("how");
  LogStory("{}s the first machine of {} for {}", how, options.Text("service"),
           options.Text("length"));
  const Periods::Scope away(machine->away);
  machine->is_stopped = how == "stop";
  if (how != "stop") world.fleet.accidents.push_back(Now());
  if (how == "kill") ++machine->kills;
  for (Process* const process : machine->processes) {
    if (how == "kill") Kill(process);
    if (how == "suspend") Pause(process);
  }
  Sleep(options.Time("length"));
  std::ranges::for_each(machine->processes, Resume);
  machine->is_stopped = false;
}

}  // namespace holdfast::simulation
