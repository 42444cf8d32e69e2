// Steps that run a staging cluster or a drill. Neither may get production's writes, supply its
// data, or do it lasting harm (G18).
#include "holdfast/client.h"
#include "tests/simulation/lone_member.h"
#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

constexpr char kSite[] = "/site/";
constexpr char kSiteName[] = "/site/name";
constexpr char kOrders[] = "/orders/";
// How long the other cluster can be reached.
constexpr absl::Duration kExposureTime = absl::Seconds(25);
// The manual lets a mirror take 50 seconds to follow a restore on one machine.
constexpr absl::Duration kFollowingTime = absl::Seconds(60);

// A process with a library client, which reads kSiteName from its mirror and writes an order, once
// a second for as long as this object exists.
class Shop {
 public:
  // Uses production's endpoints if `other` is null.
  Shop(World& world, Host* host, const Member* other = nullptr)
      : process_(
            StartProcess(host, host->name, [this, &world, other] { return Run(world, other); })) {
    Sleep(2 * kCachingTime);
  }
  ~Shop() {
    stops_ = true;
    while (process_->alive()) Sleep(absl::Seconds(1));
  }
  Shop(const Shop&) = delete;
  Shop& operator=(const Shop&) = delete;

  bool HasRead(const std::string& name) const { return names_.contains(name); }
  Moment wrote_at() const { return wrote_at_; }

 private:
  int Run(World& world, const Member* other) {
    ClientOptions options = world.LibraryOptions();
    if (other != nullptr) options.endpoints = {other->Address()};
    options.prefixes = {{kSite}};
    const auto client = Client::Open(options);
    for (; client.ok() && !stops_; Sleep(absl::Seconds(1))) {
      const auto read = (*client)->mirror(kSite)->Get(kSiteName);
      if (read.ok()) names_.insert(read->value.value_or(Entry()).value);
      const Moment began = Now();
      if ((*client)->Put(kOrders + world.NewValue("order"), "placed").ok()) wrote_at_ = began;
    }
    return 0;
  }

  bool stops_ = false;
  std::set<std::string> names_;
  Moment wrote_at_;
  const Process* const process_;
};

void NameProduction(World& world) {
  world.Require("the site's name", [&] {
    return world.Run({"put", kSiteName, "production"}).ok();
  });
}

void StartStaging(LoneMember& staging) {
  staging.Start();
  staging.Run({"put", kSiteName, "staging"});
}

void AwaitWriteToProduction(World& world, const Shop& shop) {
  const Case harm = Judge<"G18/drill-harms-production">();
  const Moment ended = Now();
  if (!world.Await(harm, "a write of production's client", [&] { return shop.wrote_at() > ended; }))
    CheckAndExit(world);
}

// Restores the backup and runs the drill. Returns false if the restore was refused.
bool PlayDrill(World& world, const std::string& backup, const StepOptions& options) {
  const OperatorLock cutting(world.cutting);
  const Periods::Scope fault(world.faults);
  const std::vector<Member*> members = world.cluster.Members();
  const bool is_in_place = options.Text("place") == "same";
  LoneMember drill(world, is_in_place ? members.front()->host : nullptr);
  if (!drill.Restore(backup, {"--" + options.Text("flag")}).ok()) return false;
  for (Member* const member : members) {
    // Without a service manager, an exit is not reported a second time under G8.
    member->enabled = false;
    if (is_in_place) Cluster::Disable(member);
    SetLinkCut(drill.member().host, member->host, !is_in_place);
  }
  drill.Start();
  LogStory("lets the drill reach all machines");
  HealLinks();
  Sleep(kExposureTime);
  LogStory("ends the drill, and starts the members that are down");
  drill.Stop();
  for (Member* const member : members) {
    member->may_fail = true;
    world.cluster.Enable(member);
  }
  return true;
}

}  // namespace

void ReuseAddress(World& world, Dice dice) {
  const OperatorLock lock(world.recovering);
  NameProduction(world);
  const Shop shop(world, world.AddClientHost("shop", dice));
  const Periods::Scope fault(world.faults);
  std::vector<Member*> stopped = world.cluster.Members();
  stopped.resize(dice.OneIn(4) ? 1 : stopped.size());
  LogStory("stops {} members", stopped.size());
  std::ranges::for_each(stopped, Cluster::Disable);
  LoneMember staging(world, stopped.front()->host);
  StartStaging(staging);
  Sleep(kExposureTime);
  const size_t orders = staging.Read(kOrders).size();
  // A client cannot tell that case from a cluster that was rebuilt, which it must follow.
  const bool has_majority = world.cluster.Endpoints().size() == 1;
  constexpr const char* kMajority = "the other cluster has a majority of the client's endpoints";
  Judge<"G18/other-cluster-gets-writes">()
      .Unless(has_majority, kMajority)
      .Expect(orders == 0, "staging has {} orders", orders);
  Judge<"G18/other-cluster-supplies-data">()
      .Unless(has_majority, kMajority)
      .When(true, "reused-address")
      .Expect(!shop.HasRead("staging"), "production's client has read staging's data");
  staging.Stop();
  for (Member* const member : stopped) world.cluster.Enable(member);
}

void ShareCacheWithStaging(World& world, Dice dice) {
  NameProduction(world);
  LoneMember staging(world);
  StartStaging(staging);
  Host* const host = world.AddClientHost("shop", dice);
  LogStory("runs a program on {} against staging, and then against production", host->name);
  const bool has_cache = Shop(world, host, &staging.member()).HasRead("staging");
  // Only a client that cannot reach its cluster starts from its cache.
  for (const Member& member : world.cluster.machines()) SetLinkCut(member.host, host, true);
  Judge<"G18/other-cluster-supplies-data">()
      .Unless(!has_cache, "it has never had the data")

      .Expect(!Shop(world, host).HasRead("staging"), "production's client has read staging's data");
}

void RestoreOnOneMachine(World& world, Dice dice, const StepOptions& options) {
  const OperatorLock lock(world.recovering);
  const Member* const spare = world.cluster.FindSpare();
  const std::vector<Member*> members = world.cluster.Members();
  // Clients return to production only if it has most of their endpoints.
  if (spare == nullptr || 2 * members.size() <= world.cluster.Endpoints().size()) return;
  NameProduction(world);
  const Shop shop(world, world.AddClientHost("shop", dice));
  const std::string backup = "operator/" + world.NewValue("backup");
  const std::string& intent = options.Text("intent");
  const std::string flag = intent == "recovery" ? "--replace-source" : "--copy";
  LoneMember restored(world, spare->host);
  if (!world.Run({"backup", backup}).ok() || !restored.Restore(backup, {flag}).ok()) return;
  {
    const Periods::Scope fault(world.faults);
    if (intent == "drill") restored.Start();
    LogStory("stops all members");
    std::ranges::for_each(members, Cluster::Disable);
    const Moment stopped = Now();
    if (intent != "drill") restored.Start();
    restored.Run({"put", kSiteName, "restored"});
    Sleep(intent == "recovery" ? kFollowingTime : kRecoveryTime);
    const bool has_read = shop.HasRead("restored");
    const bool has_written = shop.wrote_at() > stopped;
    if (intent == "recovery") {
      Judge<"G13/client-refuses-restored-store">().Expect(
          has_read && has_written, "it has read: {}, and written: {}", has_read, has_written);
    } else {
      Judge<"G18/other-cluster-gets-writes">().Expect(!has_written, "the {} has orders", intent);
      Judge<"G18/other-cluster-supplies-data">().Expect(!has_read, "from the {}", intent);
    }
    restored.Stop();
    for (Member* const member : members) world.cluster.Enable(member);
  }
  if (intent == "recovery") KeepCurrentStore(world);
  AwaitWriteToProduction(world, shop);
}

void RunDrill(World& world, Dice dice, const StepOptions& options) {
  const OperatorLock lock(world.recovering);
  NameProduction(world);
  const Shop shop(world, world.AddClientHost("shop", dice));
  const std::string backup = "operator/" + world.NewValue("backup");
  if (!world.Run({"backup", backup}).ok() || !PlayDrill(world, backup, options)) return;
  const bool is_in_place = options.Text("place") == "same";
  const bool replaces = options.Text("flag") == "replace-source";
  // Clients have used a declared replacement, so only the operator can lead them back.
  if (is_in_place && replaces) KeepCurrentStore(world);
  AwaitWriteToProduction(world, shop);
}

}  // namespace holdfast::simulation
