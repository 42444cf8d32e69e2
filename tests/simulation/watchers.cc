// Plain etcd clients that watch a member or the agent (G3).
#include <algorithm>
#include <utility>

#include "tests/simulation/data_clients.h"
#include "tests/simulation/rollout_records.h"
#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

const State kWatchCompacted("a watch is refused as compacted");
const State kAgentWatchDelivers("the agent delivers a watch event");

// Records a watch response. Returns false if the watch was cancelled.
bool RecordWatchResponse(const etcdserverpb::WatchResponse& response, ObservedWatch& watching) {
  if (response.canceled()) return false;
  if (response.created() && watching.after_revision == 0) {
    watching.after_revision = watching.through_revision = response.header().revision();
  }
  if (!response.created() && response.events().empty()) {
    watching.through_revision = std::max(watching.through_revision, response.header().revision());
  }
  if (!response.events().empty()) {
    Judge<"G3/watch-events-are-wrong">().Expect(
        response.events(0).kv().mod_revision() > watching.through_revision,
        "a watch at {} got an event of revision {} after it was told that it had all up to {}",
        watching.path, response.events(0).kv().mod_revision(), watching.through_revision);
  }
  for (const mvccpb::Event& event : response.events()) {
    ObservedWatch::Event& seen = watching.events.emplace_back();
    seen.revision = event.kv().mod_revision();
    seen.key = event.kv().key();
    if (event.type() == mvccpb::Event::PUT) seen.value = AbbreviateValue(event.kv().value());
    if (event.has_prev_kv()) seen.previous = AbbreviateValue(event.prev_kv().value());
    watching.through_revision = std::max(watching.through_revision, seen.revision);
  }
  return true;
}

// A site agent loses its events when it dies. If they die in turn, a watch must still continue.
bool WereAllSiteAgentsDown(const World& world, Moment since) {
  constexpr absl::Duration kSampleEvery = absl::Milliseconds(100);
  for (Moment at = since; !world.sites.empty() && at <= Now(); at += kSampleEvery) {
    const auto is_down = [at](const SiteAgent& site) { return site.down.Overlap(at, at); };
    if (std::ranges::all_of(world.sites, is_down)) return true;
  }
  return false;
}

// A watch that was up to date in a healthy cluster has no reason to end (G3).
void CheckEndOfWatch(const World& world, const Endpoint& endpoint, const ObservedWatch& watching) {
  const Moment began = watching.began;
  const bool met_trial = endpoint.is_agent && watching.range == kFreeConfig &&
                         std::ranges::any_of(RolloutsIn(world.cluster.stores().back().timeline),
                                             [began](const auto& entry) {
                                               return entry.second.ended_at > began - kRecoveryTime;
                                             });
  const bool lost_site_agents =
      endpoint.is_agent && WereAllSiteAgentsDown(world, began - kHealingTime);
  Judge<"G3/watch-ends-without-cause">()
      .Unless(!world.IsHealthy(began, Now()) || lost_site_agents, "a fault may end a watch")
      .Unless(Now() - began < kDeliveryTime, "it may have begun before a compaction")
      .Unless(endpoint.is_agent && world.guarded.Overlap(began - kDeliveryTime, Now()),
              "the agent withholds rejected events")
      .When(met_trial, "after-unrelated-trial")
      .Expect(watching.expired_at != kNever, "the watch of {} at {} was cancelled", watching.range,
              watching.path);
}

}  // namespace

int64_t WatchOnce(World& world, const Endpoint& endpoint, const std::string& range, int64_t after,
                  Dice& dice) {
  auto request = RequestFor<etcdserverpb::WatchCreateRequest>(range);
  request.set_start_revision(after == 0 ? 0 : after + 1);
  request.set_prev_kv(true);
  // As from the library, this asks an agent for exactly the cluster's events.
  request.set_holdfast_decisions(endpoint.is_agent);
  const Moment began = Now();
  const auto watch = endpoint.client->Watch(request, dice.Seconds(5, 40));
  ObservedWatch& watching =
      world.seen.watches.emplace_back(ObservedWatch{.path = endpoint.name,
                                                    .range = range,
                                                    .is_of_agent = endpoint.is_agent,
                                                    .began = began,
                                                    .after_revision = after,
                                                    .through_revision = after});
  etcdserverpb::WatchResponse response;
  bool created = false;
  while (watch->Read(&response)) {
    watching.ended = Now();
    if (!RecordWatchResponse(response, watching)) {
      if (response.compact_revision() != 0) kWatchCompacted.Reach();
      endpoint.client->ForgetToken();
      if (created) CheckEndOfWatch(world, endpoint, watching);
      return 0;
    }
    created = true;
    if (endpoint.is_agent && !response.events().empty()) kAgentWatchDelivers.Reach();
    if (dice.OneIn(range == kBulk ? 2 : 8)) watch->RequestProgress();
  }
  if (!absl::IsDeadlineExceeded(watch->Finish())) {
    endpoint.client->ForgetToken();
  } else if (created) {
    watching.expired_at = Now();
  }
  if (created) CheckEndOfWatch(world, endpoint, watching);
  return watching.through_revision;
}

void StartWatcher(World& world, Dice dice) {
  StartOnAgentHost(world, "watcher", dice, [&world](Dice own) {
    const std::vector<Endpoint> endpoints = OpenEndpoints(world, world.RootUser());
    const std::string range = world.services.empty()
                                  ? own.Pick<std::string>({kData, fmt::format("{}k0", kData)})
                                  : own.Pick<std::string>({kData, kFreeConfig, kFreeConfig});
    int64_t after = 0;
    for (int store = 0; !world.settling; Sleep(own.Seconds(0.1, 5))) {
      // The manual says to restart etcd clients after a recovery, because their revisions are no
      // longer valid.
      if (std::exchange(store, world.cluster.store().number) != store || world.recovering)
        after = 0;
      if (after > 1 && own.OneIn(4))
        after -= static_cast<int64_t>(own.Below(std::min<int64_t>(after - 1, 200)));
      after = WatchOnce(world, own.Pick(endpoints), range, after, own);
    }
  });
}

}  // namespace holdfast::simulation
