// A step that mirrors constantly changing keys with a slow validator. Each snapshot that the mirror
// serves must be a state of the store (G5) with a correct age (G4), and the mirror must keep up
// (G13).
#include "holdfast/client.h"
#include "tests/simulation/data_clients.h"
#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

constexpr char kLiveKey[] = "/data/k0";

const State kLiveKeyDeleted("the key of a live value is deleted");

ObservedRead& RecordSnapshot(World& world, const MirrorSnapshot& snapshot, uint64_t revision) {
  ObservedRead& reading =
      world.seen.reads.emplace_back(ObservedRead{.user = ThisProcess()->name,
                                                 .path = ThisProcess()->name,
                                                 .range = kData,
                                                 .began = Now(),
                                                 .ended = Now(),
                                                 .revision = static_cast<int64_t>(revision),
                                                 .from_mirror = true});
  for (const Entry& entry : snapshot.Entries())
    reading.values[entry.key] = AbbreviateValue(entry.value);
  return reading;
}

// Returns a validator that takes up to `seconds` for each call, which is within its time limit.
Validator SlowValidator(double seconds, Dice dice) {
  return [seconds, dice](const MirrorSnapshot&, const MirrorSnapshot&) mutable {
    Sleep(dice.Seconds(0, seconds));
    return absl::OkStatus();
  };
}

void ReadBusily(World& world, Dice dice) {
  ClientOptions options = world.LibraryOptions();
  options.prefixes = {
      {kData, Policy::Latest().MemoryOnly().StartupWait(kNever).Validate(
                  SlowValidator(dice.Pick({0.001, 0.05, 0.9}), dice.Fork()), absl::Seconds(1))}};
  const auto client = Client::Open(options);
  if (!client.ok()) return;
  Mirror& mirror = *(*client)->mirror(kData);
  const Moment opened_at = Now();
  const auto check = [&] {
    const Result<MirrorSnapshot> read = mirror.Snapshot();
    if (!Judge<"G16/mirror-fails-read">().Expect(read.ok(), "{}", read.status().ToString())) return;
    ObservedRead& reading = RecordSnapshot(world, read->value, read->fresh.revision());
    if (read->fresh.proof() == Proof::kProven) reading.age = read->fresh.MaxAge();
    Judge<"G13/mirror-falls-behind">()
        .Unless(!world.IsHealthy(Now() - kHealingTime, Now()), kDuringFault)
        .Unless(Now() < opened_at + kFreshWithin, "it has just started")
        .Unless(world.StoreOf(reading) == nullptr, kBetweenStores)
        .Expect(reading.age <= 2 * kFreshWithin, "its data was {} old", SecondsText(reading.age));
  };
  absl::StatusOr<Live<int>> live = absl::NotFoundError("");
  for (; !world.settling; Sleep(dice.Seconds(0, 0.4))) {
    if (!live.ok()) live = (*client)->Open<int>(kLiveKey, [](std::string_view) { return 0; });
    check();
    if (!live.ok() || !absl::IsNotFound(live->Get().status())) continue;
    kLiveKeyDeleted.Reach();
    Judge<"G4/deleted-value-has-an-age">().Expect(live->fresh().proof() != Proof::kProven, "{}",
                                                  kLiveKey);
  }
}

}  // namespace

void StartBusyMirror(World& world, Dice dice) {
  world.StartClient("busy-mirror", dice, [&world](Dice own) { ReadBusily(world, own); });
}

}  // namespace holdfast::simulation
