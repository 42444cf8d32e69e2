#include "tests/simulation/first_quorum.h"

#include <optional>

#include "tests/simulation/judge.h"

namespace holdfast::simulation {
namespace {

constexpr const char* kWitnessedPrefix = "/witness/";
// In this time, a mirror that backs off reaches its longest pause.
constexpr absl::Duration kAloneTime = absl::Seconds(90);

std::string WitnessedValue(const Result<std::optional<Entry>>& read) {
  return read.ok() ? read->value.value_or(Entry()).value : read.status().ToString();
}

}  // namespace

RestoreWitness::RestoreWitness(World& world, Host* host)
    : process_(StartProcess(host, host->name, [this, &world] { return Run(world); })) {
  Sleep(2 * kCachingTime);
}

RestoreWitness::~RestoreWitness() {
  stops_ = true;
  while (process_->alive()) Sleep(absl::Seconds(1));
}

int RestoreWitness::Run(const World& world) {
  ClientOptions options = world.LibraryOptions();
  options.prefixes = {{kWitnessedPrefix}};
  const auto client = Client::Open(options);
  if (!client.ok()) mirrored_ = client.status().ToString();
  for (; client.ok() && !stops_; Sleep(absl::Seconds(1))) {
    mirrored_ = WitnessedValue((*client)->mirror(kWitnessedPrefix)->Get(kKey));
    stale_read_ = WitnessedValue(
        (*client)->Get(kUnmirroredKey, ReadOptions::Bounded(absl::InfiniteDuration())));
  }
  return 0;
}

void JudgeFirstQuorum(World& world, Dice& dice, const RestoreWitness& running,
                      const std::function<void()>& start_others) {
  Sleep(kHealingTime);
  const RestoreWitness late(world, world.AddClientHost("late-witness", dice));
  Sleep(kAloneTime);
  Judge<"G16/restored-member-refuses-mirror">().Expect(late.mirrored() == RestoreWitness::kSaved,
                                                       "a new mirror has {}", late.mirrored());
  Judge<"G5/mirror-goes-back-without-quorum">().Expect(running.mirrored() == RestoreWitness::kLost,
                                                       "it has {}", running.mirrored());
  for (const RestoreWitness* const witness : {&running, &late}) {
    Judge<"G16/restored-member-refuses-client">().Expect(
        witness->stale_read() == RestoreWitness::kSaved, "it has read {}", witness->stale_read());
  }
  start_others();
  const std::string value = world.NewValue("written");
  world.Require("a write", [&] { return world.Run({"put", RestoreWitness::kKey, value}).ok(); });
  Sleep(kRevocationTime);
  for (const RestoreWitness* const witness : {&running, &late}) {
    Judge<"G13/mirror-misses-first-quorum">().Expect(witness->mirrored() == value, "it has {}",
                                                     witness->mirrored());
  }
}

}  // namespace holdfast::simulation
