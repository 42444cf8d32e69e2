#include "bench/suites/agent.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <numeric>
#include <string_view>
#include <utility>

#include "base/strings.h"
#include "bench/cluster/monotonic.h"
#include "bench/harness/metrics_page.h"
#include "bench/harness/put_load.h"
#include "bench/harness/session.h"
#include "bench/harness/watchers.h"
#include "etcd/rpc.pb.h"

namespace holdfast::bench {
namespace {

constexpr absl::Duration kAgentSettleLimit = absl::Seconds(10);
constexpr int64_t kAgentWaitLimitNs = 30'000'000'000;
constexpr absl::Duration kAgentWaitPoll = absl::Milliseconds(10);

absl::Status AwaitAgentCondition(const char* what, const std::atomic<bool>& cancelled,
                                 const std::function<bool()>& done) {
  const int64_t give_up_ns = MonotonicNs() + kAgentWaitLimitNs;
  while (!done()) {
    if (MonotonicNs() > give_up_ns) {
      return absl::DeadlineExceededError(
          fmt::format("timed out after 30s waiting until: {}", what));
    }
    if (absl::Status status = SleepFor(kAgentWaitPoll, cancelled); !status.ok()) return status;
  }
  return absl::OkStatus();
}

// --- The part "memory" ---

constexpr char kEmptyTitle[] = "memory, one key";
constexpr char kLargeMirrorTitle[] = "memory, a large copy";
constexpr double kMegabyte = 1e6;
constexpr double kMemoryGoalMb = 20;
// Memory is measured on an agent in use, after this many gets. Half of them are forwarded.
constexpr uint64_t kCallsBeforeMemory = 1000;

absl::Status UseAgent(const AgentBenchEnv& env, const AgentProcess& agent, const DataShape& shape,
                      uint64_t keys) {
  const auto channels = RawChannels::Open({agent.endpoint()}, 1);
  if (!channels.ok()) return channels.status();
  CallPlan plan;
  plan.method = "/etcdserverpb.KV/Range";
  plan.calls = kCallsBeforeMemory;
  plan.request = [&shape, keys](uint64_t n) {
    etcdserverpb::RangeRequest request;
    request.set_key("not copied");
    if (n % 2 == 0) shape.WriteKey(n % keys, request.mutable_key());
    return Pack(request);
  };
  return RunCalls(**channels, plan, env.cancelled).status();
}

absl::Status MeasureAgentMemory(const AgentBenchEnv& env, const char* title,
                                const std::string& prefix, uint64_t bytes, Turn& turn) {
  const uint64_t record = env.options.key_size + env.options.value_size;
  const uint64_t keys = std::max<uint64_t>(1, bytes / record);
  const auto agent = env.StartAgent(prefix, keys);
  if (!agent.ok()) return agent.status();
  absl::Status status = UseAgent(env, **agent, env.Shape(prefix), keys);
  if (!status.ok()) return status;
  // Wait until the mirror is on disk and the agent has released the memory used for loading it,
  // which takes 2 s.
  status = SleepUntilQuiet({(*agent)->pid()}, kAgentSettleLimit, env.cancelled,
                           std::max(3 * env.options.warmup, kBrieflyQuiet))
               .status();
  if (!status.ok()) return status;
  const absl::StatusOr<ProcessUsage> usage = ReadProcessUsage((*agent)->pid());
  if (!usage.ok()) return usage.status();
  const double rss = double(usage->rss_bytes) / kMegabyte;
  const double anon = double(usage->rss_anon_bytes) / kMegabyte;
  const double data = double(keys * record) / kMegabyte;
  Progress(Side::kHoldfast, fmt::format("{}: {} MB", title, ShortNumber(rss)));
  turn.tables.push_back({title,
                         {{"keys", "", double(keys), Better::kNeither},
                          {"data", "MB", data, Better::kNeither},
                          {"rss", "MB", rss, Better::kLower},
                          {"anon", "MB", anon, Better::kLower},
                          {"rss_less_data", "MB", rss - data, Better::kLower},
                          {"anon_less_data", "MB", anon - data, Better::kLower}}});
  return absl::OkStatus();
}

// --- The part "watches" ---

constexpr char kWatchedPrefix[] = "watched/";
constexpr uint64_t kWatchedKeys = 100;
constexpr uint32_t kWatchConnectionsMax = 100;
// The events per second that this process can read with a fraction of a core. This determines the
// rate of the puts.
constexpr double kDeliveries = 20'000;
constexpr double kWatchedPutsMax = 100;

std::string WatchesTitle(uint32_t watches) { return fmt::format("{} watches", watches); }

// Measures many watches of the whole prefix, so that every put is delivered to all of them.
class PrefixWatches {
 public:
  PrefixWatches(const AgentBenchEnv& env, uint32_t watches)
      : env_(env),
        watches_(watches),
        rate_(std::min(kDeliveries / watches, kWatchedPutsMax)),
        shape_(env.Shape(kWatchedPrefix)) {}

  // Adds metrics whose names start with `name` to `table`.
  absl::Status Measure(const std::string& name, const std::string& endpoint, Table& table,
                       Turn& turn) const {
    const size_t streams = std::gcd(watches_, kWatchConnectionsMax);
    const auto channels = RawChannels::Open({endpoint}, streams);
    if (!channels.ok()) return channels.status();
    const auto watchers = Watchers::Open(**channels, Plan(streams), env_.cancelled);
    if (!watchers.ok()) return watchers.status();
    const auto puts = Put(**watchers);
    if (!puts.ok()) return puts.status();
    const absl::StatusOr<double> in_store = StoreWatches();
    if (!in_store.ok()) return in_store.status();
    const Watchers::Result events = (*watchers)->Close((*puts)->puts(), watches_);

    const std::string where = fmt::format("{} at the {}", table.title, name);
    if (std::string text = (*puts)->Complaint(); !text.empty()) turn.notes.push_back(text);
    if (events.missed + events.doubled + events.out_of_order + events.strangers > 0) {
      turn.wrong.push_back(
          fmt::format("{}: {} events missed, {} duplicated, {} out of order, {} unexpected", where,
                      events.missed, events.doubled, events.out_of_order, events.strangers));
    }
    for (const std::string& error : events.errors) {
      turn.wrong.push_back(fmt::format("{}: {}", where, error));
    }
    const auto ms = [&events](double q) { return double(events.latency.QuantileNs(q)) * 1e-6; };
    Progress(Side::kHoldfast, fmt::format("{}: {} in the store", where, *in_store));
    table.metrics.insert(table.metrics.end(),
                         {{name + "_store_watches", "", *in_store, Better::kLower},
                          {name + "_puts", "", double((*puts)->puts().size()), Better::kNeither},
                          {name + "_events", "", double(events.events), Better::kNeither},
                          {name + "_p50", "ms", ms(0.5), Better::kLower},
                          {name + "_p99", "ms", ms(0.99), Better::kLower}});
    return absl::OkStatus();
  }

  absl::Status AwaitNoWatches() const {
    return AwaitAgentCondition("the members have no watches", env_.cancelled,
                               [this] { return StoreWatches().value_or(1) == 0; });
  }

 private:
  // Returns the total number of watches on all members.
  absl::StatusOr<double> StoreWatches() const {
    double watches = 0;
    for (const std::string& endpoint : env_.servers.endpoints) {
      const auto page = HttpGet(endpoint, "/metrics", env_.options.timeout);
      if (!page.ok()) return page.status();
      watches += SumOfMetric(*page, "etcd_debugging_mvcc_watcher_total");
    }
    return watches;
  }

  absl::Duration PutsFor() const { return env_.options.warmup + env_.options.duration; }

  WatcherPlan Plan(size_t streams) const {
    WatcherPlan plan;
    plan.watchers = watches_;
    plan.streams = streams;
    plan.range = [this](uint64_t) {
      return std::pair<std::string, std::string>(kWatchedPrefix, shape_.PrefixEnd());
    };
    plan.is_for = [](uint64_t, uint64_t) { return true; };
    plan.puts_max = uint64_t(rate_ * absl::ToDoubleSeconds(PutsFor())) + 1000;
    return plan;
  }

  // Sends puts to the member, whether the watches are on it or on the agent. Returns when all
  // events have arrived or the wait has timed out.
  absl::StatusOr<std::unique_ptr<PutLoad>> Put(Watchers& watchers) const {
    PutLoadOptions load = PutLoadOptionsOf(env_.options, {env_.member()});
    load.rate = rate_;
    load.stamps = true;
    load.key = [](uint64_t n) { return n % kWatchedKeys; };
    load.limit = PutsFor() + absl::Seconds(2);
    watchers.SetWindow(MonotonicNs() + absl::ToInt64Nanoseconds(env_.options.warmup), INT64_MAX);
    auto puts = PutLoad::Start(shape_, load, env_.cancelled);
    if (!puts.ok()) return puts;
    if (absl::Status status = SleepFor(PutsFor(), env_.cancelled); !status.ok()) return status;
    (*puts)->Stop();
    const uint64_t made = (*puts)->Between(0, INT64_MAX).ok;
    if (made == 0) return absl::UnavailableError("no put was made within --duration");
    absl::Status all = AwaitAgentCondition("all events arrive", env_.cancelled,
                                           [&] { return watchers.events() >= made * watches_; });
    if (absl::IsCancelled(all)) return all;  // After a timeout, Close() counts the missing events.
    return puts;
  }

  const AgentBenchEnv& env_;
  const uint32_t watches_;
  const double rate_;
  const DataShape shape_;
};

absl::Status MeasureAgentWatches(const AgentBenchEnv& env, Turn& turn) {
  for (const uint32_t watches : env.options.agent.watches) {
    const PrefixWatches prefix_watches(env, watches);
    Table table = {.title = WatchesTitle(watches), .metrics = {}};
    for (const bool through_agent : {env.run % 2 == 1, env.run % 2 == 0}) {
      // Agents and watches from earlier measurements must not be counted.
      if (absl::Status status = prefix_watches.AwaitNoWatches(); !status.ok()) return status;
      absl::StatusOr<std::unique_ptr<AgentProcess>> agent = nullptr;
      if (through_agent) agent = env.StartAgent(kWatchedPrefix, kWatchedKeys);
      if (!agent.ok()) return agent.status();
      absl::Status status = through_agent
                                ? prefix_watches.Measure("agent", (*agent)->endpoint(), table, turn)
                                : prefix_watches.Measure("member", env.member(), table, turn);
      if (!status.ok()) return status;
    }
    // Every run must list the metrics in the same order.
    std::stable_partition(table.metrics.begin(), table.metrics.end(),
                          [](const Metric& metric) { return metric.name.starts_with("member"); });
    turn.tables.push_back(std::move(table));
  }
  return absl::OkStatus();
}

// --- The whole benchmark ---

bool HasAgentPart(const Options& options, std::string_view part) {
  return std::ranges::count(options.agent.parts, part) > 0;
}

absl::StatusOr<Turn> MeasureAgentRun(const Options& options, uint32_t run,
                                     const std::atomic<bool>& cancelled) {
  const auto servers = OpenServers(options, Side::kHoldfast, cancelled);
  if (!servers.ok()) return servers.status();
  absl::StatusOr<int> leader;
  absl::Status status = AwaitAgentCondition("the members agree on a leader", cancelled, [&] {
    leader = servers->cluster->Leader();
    return leader.ok();
  });
  if (!status.ok()) return status;
  const AgentBenchEnv env = {options, cancelled, *servers, *leader, run};
  Turn turn;
  turn.version = servers->version;
  if (HasAgentPart(options, "calls")) status = MeasureAgentCalls(env, turn);
  if (status.ok() && HasAgentPart(options, "watches")) status = MeasureAgentWatches(env, turn);
  if (status.ok() && HasAgentPart(options, "http")) status = MeasureAgentHttp(env, turn);
  if (status.ok() && HasAgentPart(options, "files")) status = MeasureAgentFiles(env, turn);
  // This part comes last, because the members keep working on its writes afterwards.
  if (status.ok() && HasAgentPart(options, "memory")) {
    status = MeasureAgentMemory(env, kEmptyTitle, "small/", 0, turn);
    if (status.ok()) {
      status = MeasureAgentMemory(env, kLargeMirrorTitle, "large/", options.agent.copy_bytes, turn);
    }
  }
  if (absl::IsCancelled(status)) return status;
  if (!status.ok()) turn.wrong.emplace_back(base::Message(status));
  if (servers->cluster->Leader().value_or(-1) != *leader) {
    turn.notes.emplace_back("the leader changed during the measurement");
  }
  return turn;
}

std::vector<SuiteGoal> AgentGoals(const Options& options) {
  std::vector<SuiteGoal> goals;
  const auto at_most = [&goals](const std::string& table, const char* metric, double bound) {
    goals.push_back({.table = table, .metric = metric, .bound = bound, .at_least = false});
  };
  if (HasAgentPart(options, "calls")) AddAgentCallGoals(goals);
  if (HasAgentPart(options, "watches")) {
    for (const uint32_t watches : options.agent.watches) {
      at_most(WatchesTitle(watches), "agent_store_watches", 1);
    }
  }
  if (HasAgentPart(options, "memory")) {
    for (const char* const metric : {"rss", "anon"}) at_most(kEmptyTitle, metric, kMemoryGoalMb);
    for (const char* const metric : {"rss_less_data", "anon_less_data"}) {
      at_most(kLargeMirrorTitle, metric, kMemoryGoalMb);
    }
  }
  if (HasAgentPart(options, "http")) AddAgentHttpGoals(goals);
  if (HasAgentPart(options, "files")) AddAgentFilesGoals(options, goals);
  return goals;
}

}  // namespace

DataShape AgentBenchEnv::Shape(const std::string& prefix) const {
  return {prefix, options.key_size, options.value_size, options.seed};
}

absl::StatusOr<std::unique_ptr<AgentProcess>> AgentBenchEnv::StartAgent(const std::string& prefix,
                                                                        uint64_t keys) const {
  Options load = options;
  load.key_prefix = prefix;
  const auto session = Session::Open(load, {member()}, {}, cancelled);
  if (!session.ok()) return session.status();
  if (const auto loaded = (*session)->Load(keys); !loaded.ok()) return loaded.status();
  auto agent = AgentProcess::Start(
      {.program = options.agent.program, .endpoints = {member()}, .prefix = prefix},
      *servers.cluster, cancelled);
  if (!agent.ok()) return agent;
  const auto quiet = SleepUntilQuiet(servers.pids, kAgentSettleLimit, cancelled, kBrieflyQuiet);
  if (!quiet.ok()) return quiet.status();
  return agent;
}

absl::StatusOr<BenchReport> AgentBench(const Options& options, const std::atomic<bool>& cancelled) {
  if (absl::Status there = HasAgent(options.agent.program); !there.ok()) return there;
  const std::string load = fmt::format(
      "{} and one client, both connected to the leader; values of {} B; {} intervals of {} each "
      "way; {} background puts per second",
      options.agent.program, options.value_size, options.agent.slices,
      absl::FormatDuration(options.agent.slice), options.rate);
  return SideBySide(
      options, load, [&](Side, uint32_t run) { return MeasureAgentRun(options, run, cancelled); },
      AgentGoals(options));
}

}  // namespace holdfast::bench
