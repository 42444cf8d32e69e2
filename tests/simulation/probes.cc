// Steps and checks that act like a monitoring system. They check the members' readiness (G15), and
// at the end whether all members have the same data (G2). They also read the services' disk caches.
#include <set>

#include <nlohmann/json.hpp>

#include "absl/strings/escaping.h"
#include "absl/strings/str_split.h"
#include "tests/simulation/data_clients.h"
#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

// A packet that was sent before a cut may still arrive, and a paused member may read it much later.
constexpr absl::Duration kIsolationDelay = absl::Milliseconds(500);

const State kIsolatedNotReady("a member that is cut off is not ready");

void ProbeReadiness(World& world, const Member* member) {
  const Moment began = Now();
  const int status = CallHttp(member->Address(), "GET /readyz").status;
  if (member->isolated_at + kIsolationDelay < began && world.cluster.Members().size() > 1) {
    if (status != 200) kIsolatedNotReady.Reach();
    Judge<"G15/ready-without-quorum">()
        .Unless(world.recoveries.Overlap(began, Now()), "the member may be the only voter")
        .Expect(status != 200, "{} was ready while it was cut off", member->name());
  }
  Judge<"G13/member-is-not-ready">()
      .Unless(!world.IsHealthy(began, Now()), kDuringFault)
      .Expect(status == 200, "/readyz of {} returned {}", member->name(), status);
}

}  // namespace

void StartHealthProbe(World& world, Dice dice) {
  world.StartClient("probe", dice, [&world](Dice own) {
    for (; !world.settling; Sleep(own.Seconds(0.2, 3)))
      ProbeReadiness(world, own.Pick(world.cluster.Members()));
  });
}

// A trial must never reach a disk cache, from which a service would serve it without marking it as
// a trial (G5).
void InspectCaches(World& world, Dice dice) {
  for (const Moment until = Now() + world.settings.length; Now() < until;
       Sleep(dice.Seconds(0, 2))) {
    if (world.services.empty()) continue;
    const std::string& name = world.services[dice.Below(world.services.size())].host->name;
    const CommandResult result =
        RunHoldfastctl({"cache", "export", name + "/cache", "--prefix", kConfig});
    for (const auto line : absl::StrSplit(result.output, '\n', absl::SkipEmpty())) {
      const nlohmann::json record = nlohmann::json::parse(line);
      std::string key;
      std::string value;
      absl::Base64Unescape(record.at("key").get<std::string>(), &key);
      absl::Base64Unescape(record.at("value").get<std::string>(), &value);
      world.seen.cached.try_emplace({key, AbbreviateValue(value)}, Now());
    }
  }
}

void CheckCaches(const World& world) {
  for (const auto& [entry, found_at] : world.seen.cached) {
    Moment stored_at = kNever;
    bool is_complete = world.history_is_complete;
    for (const Store& store : world.cluster.stores()) {
      const std::vector<Version>& versions = store.timeline.VersionsOf(entry.first);
      const auto stored = std::ranges::find(versions, entry.second, &Version::value);
      if (stored != versions.end()) stored_at = std::min(stored_at, stored->seen_at);
      is_complete =
          is_complete && !store.timeline.HasGaps() && store.abandoned_at > found_at + kHealingTime;
    }
    const bool is_committed = stored_at <= found_at + kWatchLag;
    const bool may_be_unseen =
        !is_complete || (stored_at != kNever && !world.IsHealthy(found_at, stored_at));
    Judge<"G5/cache-holds-uncommitted-value">()
        .Unless(!is_committed && may_be_unseen, kHistoryUnknown)
        .Expect(is_committed, "{} at {}", entry.second, SecondsText(found_at));
  }
}

void CompareMembers(World& world) {
  // Calls that began before the end of the steps may take this long to finish.
  Sleep(absl::Seconds(6));
  const std::vector<Endpoint> endpoints = OpenEndpoints(world, world.RootUser());
  const Timeline& timeline = world.cluster.store().timeline;
  std::set<uint32_t> hashes;
  world.Require("a last read and a hash of each member", [&] {
    const int64_t revision = timeline.last();
    std::set<int64_t> compacted;
    hashes.clear();
    for (const Member* member : world.cluster.Members()) {
      const Endpoint& endpoint = *std::ranges::find(endpoints, member->name(), &Endpoint::name);
      if (!ReadAndRecord(world, endpoint, "", RequestFor<etcdserverpb::RangeRequest>("")).ok())
        return false;
      const auto hash = endpoint.client->Hash(0);
      if (!hash.ok() || hash->header().revision() != revision) return false;
      hashes.insert(hash->hash());
      compacted.insert(hash->compact_revision());
    }
    return compacted.size() == 1;
  });
  Judge<"G2/hashes-differ">().Expect(hashes.size() == 1, "at revision {}", timeline.last());
  Sleep(absl::Seconds(1));
  world.history_is_complete = true;
}

}  // namespace holdfast::simulation
