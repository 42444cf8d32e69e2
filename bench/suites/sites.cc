#include "bench/suites/sites.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "bench/cluster/move_leader.h"
#include "bench/harness/session.h"

namespace holdfast::bench {
namespace {

constexpr std::string_view kSiteNames = "ABC";
constexpr int kLeaderSite = 0;
// In the order of --rtt.
constexpr std::array<std::pair<int, int>, 3> kSitePairs = {{{0, 1}, {0, 2}, {1, 2}}};
constexpr absl::Duration kSiteLeaderTimeout = absl::Seconds(30);
constexpr absl::Duration kSiteSettleLimit = absl::Seconds(10);

bool IncludesTarget(const Options& options, Target target) {
  return std::ranges::count(options.compare.targets, target) > 0;
}

// One load at one site, and which of its metrics the report shows.
struct SiteLoad {
  Api api = Api::kUnary;
  uint32_t clients = 0;
  // The name in MetricsOf(), and the name in the report.
  std::vector<std::pair<std::string, std::string>> shown;
};

std::vector<SiteLoad> SiteLoadsOf(const Options& options, Side side, const Workload& workload) {
  std::vector<SiteLoad> loads;
  if (workload.read != ReadLevel::kMirror &&
      (side == Side::kEtcd || IncludesTarget(options, Target::kUnary))) {
    loads.push_back(
        {.clients = 1, .shown = {{"latency_p50", "single_p50"}, {"latency_p99", "single_p99"}}});
    loads.push_back({.clients = options.clients,
                     .shown = {{"throughput", "throughput"},
                               {"latency_p50", "loaded_p50"},
                               {"server_cpu", "server_cpu"},
                               {"others_cpu", "others_cpu"}}});
  }
  if (side == Side::kHoldfast && IncludesTarget(options, Target::kNative)) {
    loads.push_back(
        {.api = Api::kNative,
         .clients = options.compare.native_callers,
         .shown = {{"throughput", "native_throughput"}, {"latency_p50", "native_p50"}}});
  }
  return loads;
}

class SitesRun {
 public:
  SitesRun(const Options& options, Side side, uint32_t run, const std::atomic<bool>& cancelled)
      : options_(options), side_(side), run_(run), cancelled_(cancelled) {}

  absl::StatusOr<Turn> Run() {
    auto servers = OpenServers(options_, side_, cancelled_);
    if (!servers.ok()) return servers.status();
    servers_ = *std::move(servers);
    turn_.version = servers_.version;
    if (absl::Status status = Prepare(); !status.ok()) return status;
    for (const Workload& workload : options_.workloads) {
      for (int site = 0; site < servers_.cluster->size(); ++site) {
        if (absl::Status status = Measure(workload, site); !status.ok()) return status;
      }
    }
    return std::move(turn_);
  }

 private:
  // Writes the keys before adding the delays, which would only slow that down.
  absl::Status Prepare() {
    const auto session = Session::Open(options_, servers_.endpoints, servers_.pids, cancelled_);
    if (!session.ok()) return session.status();
    if (const auto load = (*session)->Load(options_.load); !load.ok()) return load.status();
    for (size_t i = 0; i < kSitePairs.size(); ++i) {
      const auto [a, b] = kSitePairs[i];
      const absl::Duration one_way = absl::Milliseconds(options_.compare.round_trips_ms[i] / 2);
      servers_.cluster->links().Delay(a, b, one_way);
      servers_.cluster->links().Delay(b, a, one_way);
    }
    return absl::OkStatus();
  }

  absl::Status PlaceLeader() const {
    LocalCluster& cluster = *servers_.cluster;
    if (absl::Status status = cluster.WaitForLeader(kSiteLeaderTimeout); !status.ok()) {
      return status;
    }
    const absl::StatusOr<int> leader = cluster.Leader();
    if (!leader.ok() || *leader == kLeaderSite) return leader.status();
    const absl::Status moved = MoveLeader(cluster, *leader, kLeaderSite);
    return moved.ok() ? cluster.WaitForLeader(kSiteLeaderTimeout) : moved;
  }

  absl::Status Measure(const Workload& workload, int site) {
    if (absl::Status status = PlaceLeader(); !status.ok()) return status;
    const auto session =
        Session::Open(options_, {servers_.cluster->endpoint(site)}, servers_.pids, cancelled_);
    if (!session.ok()) return session.status();
    Table table = {.title = fmt::format("{} at {}", workload.name, kSiteNames[size_t(site)]),
                   .metrics = {}};
    Progress(side_, table.title);
    for (const SiteLoad& load : SiteLoadsOf(options_, side_, workload)) {
      const auto quiet =
          SleepUntilQuiet(servers_.pids, kSiteSettleLimit, cancelled_, kBrieflyQuiet);
      if (!quiet.ok()) return quiet.status();
      const auto result = (*session)->RunOnce(
          {.workload = workload, .run = run_, .api = load.api, .clients = load.clients});
      if (!result.ok()) return result.status();
      AddResult(load, *result, table);
    }
    if (servers_.cluster->Leader().value_or(-1) != kLeaderSite) {
      turn_.notes.push_back(table.title + ": site A lost the leadership during the measurement");
    }
    if (!table.metrics.empty()) AddMeasured(std::move(table), turn_);
    return absl::OkStatus();
  }

  void AddResult(const SiteLoad& load, const RunResult& result, Table& table) {
    const std::string where = fmt::format("{}, {} in flight", table.title, load.clients);
    for (const auto& [code, error] : result.stats.errors()) {
      turn_.notes.push_back(fmt::format("{}: {} requests failed with {}: {}", where, error.count,
                                        CodeName(code), error.example));
    }
    if (result.stats.ok() == 0) {
      turn_.wrong.push_back(where + ": no request succeeded within the measured time");
    }
    const std::vector<Metric> metrics = MetricsOf(result);
    for (const auto& [name, shown_as] : load.shown) {
      const auto metric = std::ranges::find(metrics, name, &Metric::name);
      if (metric == metrics.end()) continue;
      table.metrics.push_back(*metric);
      table.metrics.back().name = shown_as;
    }
  }

  const Options& options_;
  const Side side_;
  const uint32_t run_;
  const std::atomic<bool>& cancelled_;
  Servers servers_;
  Turn turn_;
};

}  // namespace

absl::StatusOr<BenchReport> CompareAcrossSites(const Options& options,
                                               const std::atomic<bool>& cancelled) {
  Options chosen = options;
  if (!IncludesTarget(options, Target::kEtcd)) chosen.local_etcd = 0;
  if (!IncludesTarget(options, Target::kUnary) && !IncludesTarget(options, Target::kNative)) {
    chosen.local = 0;
  }
  const std::vector<double>& round_trips = options.compare.round_trips_ms;
  const std::string load = fmt::format(
      "round trips A-B {} ms, A-C {} ms, B-C {} ms, and A leads; single: 1 client, loaded: {} "
      "clients, native: {} calls in flight",
      round_trips[0], round_trips[1], round_trips[2], options.clients,
      options.compare.native_callers);
  return SideBySide(chosen, load, [&](Side side, uint32_t run) {
    return SitesRun(chosen, side, run, cancelled).Run();
  });
}

}  // namespace holdfast::bench
