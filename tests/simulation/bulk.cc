// A step that writes more data than the readers of a prefix can receive, so that their watches fall
// behind and must be fed from the history. No event may be lost, no revision may arrive in part
// (G3), and no reported age may be too small (G4).
#include "holdfast/client.h"
#include "tests/simulation/data_clients.h"
#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

constexpr int kBulkTransactions = 60;
constexpr int kKeysPerTransaction = 3;
constexpr size_t kBulkValueBytes = size_t{64} << 10;

const State kMirrorLags("a mirror lags behind a flood of writes");

void MirrorBulk(World& world, const bool& done) {
  ClientOptions options = world.LibraryOptions();
  options.prefixes = {{kBulk, Policy::Latest().MemoryOnly()}};
  const auto client = Client::Open(options);
  if (!client.ok()) return;
  ObservedRead reading = {.user = "",
                          .path = ThisProcess()->name,
                          .range = kBulk,
                          .began = Now(),
                          .ended = Now(),
                          .from_mirror = true};
  for (; !done; Sleep(absl::Milliseconds(50))) {
    const Result<MirrorSnapshot> read = (*client)->mirror(kBulk)->Snapshot();
    if (!read.ok() || read->fresh.proof() != Proof::kProven) continue;
    if (std::exchange(reading.revision, read->fresh.revision()) != reading.revision ||
        reading.values.empty()) {
      read->value.Scan(kBulk, [&](const EntryView& entry) {
        reading.values[std::string(entry.key)] = AbbreviateValue(entry.value);
        return true;
      });
    }
    reading.began = reading.ended = Now();
    reading.age = read->fresh.MaxAge();
    if (reading.age > kFreshWithin) kMirrorLags.Reach();
    world.seen.reads.push_back(reading);
  }
}

void WatchBulk(World& world, const bool& done, Dice dice) {
  const std::vector<Endpoint> endpoints = OpenEndpoints(world, world.RootUser());
  for (int64_t after = 0; !done; Sleep(absl::Milliseconds(200))) {
    after = WatchOnce(world, dice.Pick(endpoints), kBulk, after, dice);
  }
}

// Repeatedly holds back the members' responses to the readers, so that they pile up.
void ThrottleReaders(World& world, const Host* readers, const bool& done, Dice dice) {
  for (bool cut = true; !done; cut = !cut) {
    for (const Member& member : world.cluster.machines()) SetLinkCut(member.host, readers, cut);
    Sleep(cut ? dice.Seconds(0.3, 2.5) : dice.Seconds(0.02, 0.5));
  }
  for (const Member& member : world.cluster.machines()) SetLinkCut(member.host, readers, false);
}

void WriteBulk(World& world, Dice& dice) {
  const std::vector<Endpoint> endpoints = OpenEndpoints(world, world.RootUser());
  const double pause = dice.Pick({0.0, 0.05, 0.2});
  for (int i = 0; i < kBulkTransactions; ++i) {
    etcdserverpb::TxnRequest transaction;
    for (int key = 0; key < kKeysPerTransaction; ++key) {
      etcdserverpb::PutRequest& put = *transaction.add_success()->mutable_request_put();
      put.set_key(fmt::format("{}k{}", kBulk, key));
      put.set_value(world.NewValue("bulk") + std::string(dice.OneIn(4) ? 0 : kBulkValueBytes, '.'));
    }
    dice.Pick(endpoints).client->Txn(transaction);
    Sleep(dice.Seconds(0, pause));
  }
}

}  // namespace

void OverwhelmReaders(World& world, Dice dice) {
  const Periods::Scope fault(world.faults);
  Host* const host = world.AddClientHost("slow-reader", dice);
  LogStory("writes {} large transactions, while {} can hardly read", kBulkTransactions, host->name);
  const auto done = std::make_shared<bool>(false);
  const auto written = std::make_shared<bool>(false);
  StartProcess(host, host->name, [&world, done, own = dice.Fork()]() mutable {
    for (int i = 0; i < 2; ++i)
      Spawn([&world, done, watcher = own.Fork()] { WatchBulk(world, *done, watcher); });
    MirrorBulk(world, *done);
    Sleep(kNever);
    return 0;
  });
  Sleep(absl::Seconds(2));
  Spawn(
      [&world, host, written, own = dice.Fork()] { ThrottleReaders(world, host, *written, own); });
  WriteBulk(world, dice);
  if (dice.OneIn(4)) CompactHistory(world, dice.Fork());
  Sleep(dice.Seconds(0, 5));
  *written = true;
  Sleep(absl::Seconds(10));
  *done = true;
}

}  // namespace holdfast::simulation
