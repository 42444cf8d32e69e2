#include "bench/drills/june_12_new_machine.h"

#include <fmt/format.h>

#include <string>

#include "base/strings.h"
#include "bench/drills/standard.h"

namespace holdfast::bench {
namespace {

constexpr double kNewMachineSecondsMax = 5;

}  // namespace

absl::StatusOr<std::unique_ptr<NewMachine>> NewMachine::Prepare(DrillRun& run, DrillStore& store,
                                                                const LoginServicePair& service) {
  std::unique_ptr<NewMachine> machine(new NewMachine(run, store, service));
  const absl::Status status = machine->site_agents_.Add(kAgentsPerSite, machine->AgentSettings(),
                                                        store.cluster(), run.cancelled());
  if (!status.ok()) return status;
  return machine;
}

AgentProcess::Config NewMachine::AgentSettings() const {
  return {.program = run_.options().agent.program,
          .endpoints = store_.direct(),
          .prefix = kAccountsPrefix,
          .second_prefix = accounts::SigningPrefixOf(kAccountsPrefix)};
}

absl::Status NewMachine::StartAndLogIn() {
  const int64_t start_ns = Timeline::Now();
  AgentProcess::Config settings = AgentSettings();
  settings.site_agents = site_agents_.endpoints();
  const auto agent = AgentProcess::Start(settings, store_.cluster(), run_.cancelled());
  if (!agent.ok()) return agent.status();
  const auto process = service_.NewProcess({(*agent)->endpoint()}, store_.Directory("new-machine"));
  if (absl::Status started = process->Start(); !started.ok()) return started;
  const Person& person = service_.people().front();
  const auto grant = process->Send(ByPassword(person));
  if (!grant.ok()) return grant.status();
  if (grant->name != person.name)
    return absl::InternalError(person.name + " was logged in as another user");
  first_login_s_ = static_cast<double>(Timeline::Now() - start_ns) * 1e-9;
  // The machine would grant this scope if it counted the age of its data from its own start.
  tries_ = 1;
  mistakes_ = grant->admin ? 1 : 0;
  for (const std::string& request : service_.bad_logins()) {
    ++tries_;
    if (!absl::IsUnauthenticated(process->Send(request).status())) ++mistakes_;
  }
  return absl::OkStatus();
}

std::string NewMachine::Story() const {
  const std::string result =
      result_.ok() ? "logs a customer in after " + SecondsText(first_login_s_) : "fails to start";
  return fmt::format("  A new machine with an empty disk boots, and {}.", result);
}

void NewMachine::Report() const {
  run_.AddSpeedGoal(
      "a new machine logs a user in while all servers are down", result_.ok(),
      first_login_s_ < kNewMachineSecondsMax,
      result_.ok() ? "after " + SecondsText(first_login_s_) : std::string(base::Message(result_)),
      fmt::format("< {} s", kNewMachineSecondsMax));
  run_.AddGoal("bad logins or admin scopes that the new machine grants",
               tries_ > 0 && mistakes_ == 0, fmt::format("{} of {}", mistakes_, tries_), "0");
}

}  // namespace holdfast::bench
