#include "bench/suites/client_port.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "base/check.h"
#include "bench/harness/go_load.h"
#include "bench/harness/session.h"

namespace holdfast::bench {
namespace {

constexpr char kTlsShare[] = "TLS / plain";
constexpr char kIdleCost[] = "idle connections";

std::vector<SuiteGoal> PortGoals(const Options& options) {
  if (options.command == Command::kTls) {
    return {{.table = kTlsShare, .metric = "puts", .bound = 0.8},
            {.table = kTlsShare, .metric = "gets", .bound = 0.8}};
  }
  if (options.tls) return {};  // The remaining goals apply only to plain-text connections.
  if (options.command == Command::kIdle) {
    // The goal is as many puts as without idle connections, less the noise between two equal runs.
    return {{.table = kIdleCost, .metric = "rss_each", .bound = 8, .at_least = false},
            {.table = kIdleCost, .metric = "puts_beside_to_without", .bound = 0.95}};
  }
  return {{.table = "puts", .metric = "throughput", .bound = 2, .times_etcd = true},
          {.table = "gets", .metric = "throughput", .bound = 4, .times_etcd = true},
          {.table = "puts",
           .metric = "server_cpu",
           .bound = 0.5,
           .at_least = false,
           .times_etcd = true}};
}

// One run against one kind of server. If it compares two configurations, each gets a new cluster,
// and their order alternates between runs.
class ClientPortRun {
 public:
  ClientPortRun(Options options, Side side, uint32_t run, const std::atomic<bool>& cancelled)
      : options_(std::move(options)), side_(side), odd_(run % 2 == 1), cancelled_(cancelled) {
    options_.seed += run;
  }

  absl::StatusOr<Turn> Run() {
    const absl::Status status = options_.command == Command::kTls    ? TlsAgainstPlain()
                                : options_.command == Command::kIdle ? IdleAgainstNone()
                                                                     : GetsAndPuts("");
    if (!status.ok()) return status;
    return turn_;
  }

 private:
  // Gets come first, because the background work that puts leave behind would be counted as theirs.
  absl::Status GetsAndPuts(const std::string& suffix) {
    const auto servers = OpenServers(options_, side_, cancelled_);
    if (!servers.ok()) return servers.status();
    absl::Status status = LoadKeys(*servers);
    if (status.ok()) status = Measure(*servers, "get", "gets" + suffix);
    if (status.ok()) status = Measure(*servers, "put", "puts" + suffix);
    return status;
  }

  absl::Status LoadKeys(const Servers& servers) const {
    Options loading = options_;
    loading.connections = 0;
    const auto session = Session::Open(loading, servers.endpoints, servers.pids, cancelled_);
    return session.ok() ? (*session)->Load(options_.key_space).status() : session.status();
  }

  absl::Status TlsAgainstPlain() {
    for (const bool tls : {odd_, !odd_}) {
      options_.tls = tls;
      if (absl::Status status = GetsAndPuts(tls ? ", TLS" : ""); !status.ok()) return status;
    }
    turn_.tables.push_back(
        {kTlsShare, {Share("gets", "gets, TLS", "gets"), Share("puts", "puts, TLS", "puts")}});
    return absl::OkStatus();
  }

  absl::Status IdleAgainstNone() {
    Table cost = {kIdleCost, {}};
    for (const bool with_idle : {odd_, !odd_}) {
      const auto servers = OpenServers(options_, side_, cancelled_);
      if (!servers.ok()) return servers.status();
      absl::Status status =
          with_idle ? MeasureWithIdle(*servers, cost) : Measure(*servers, "put", "puts without");
      if (!status.ok()) return status;
    }
    cost.metrics.push_back(Share("puts_beside_to_without", "puts beside", "puts without"));
    turn_.tables.push_back(std::move(cost));
    return absl::OkStatus();
  }

  // Reads the memory before any put, because memory freed after a load would hold the connections
  // at no visible cost.
  absl::Status MeasureWithIdle(const Servers& servers, Table& cost) {
    const absl::StatusOr<int> leader = servers.cluster->Leader();
    if (!leader.ok()) return leader.status();
    const pid_t pid = servers.cluster->pid(*leader);
    const Memory before = LargestMemory({pid});
    const auto idle = GoLoad::Start(options_, "idle", {servers.cluster->endpoint(*leader)},
                                    options_.port.idle, cancelled_);
    if (!idle.ok()) return idle.status();
    const Memory opened = LargestMemory({pid});
    Progress(side_, fmt::format("{} idle connections are open", options_.port.idle));
    absl::Status status = SleepFor(options_.port.quiet, cancelled_);
    const Memory quiet = LargestMemory({pid});
    const double each_kib = 1024.0 / options_.port.idle;
    cost.metrics = {
        {"rss_each", "KiB", (quiet.rss_mib - before.rss_mib) * each_kib, Better::kLower},
        {"rss_each_at_first", "KiB", (opened.rss_mib - before.rss_mib) * each_kib, Better::kLower}};
    if (status.ok()) status = Measure(servers, "put", "puts beside");
    return status.ok() ? (*idle)->CheckStillConnected() : status;
  }

  absl::Status Measure(const Servers& servers, const std::string& mode, const std::string& title) {
    const auto load =
        GoLoad::Start(options_, mode, servers.endpoints, options_.connections, cancelled_);
    if (!load.ok()) return load.status();
    auto metrics = (*load)->Measure(servers.pids);
    if (!metrics.ok()) return metrics.status();
    Progress(side_, fmt::format("{}: {:.0f} per second", title, metrics->front().value));
    turn_.version = servers.version;
    AddMeasured({title, *std::move(metrics)}, turn_);
    return absl::OkStatus();
  }

  double Throughput(const std::string& title) const {
    const auto table = std::ranges::find(turn_.tables, title, &Table::title);
    CHECK(table != turn_.tables.end());
    return table->metrics.front().value;
  }

  Metric Share(const std::string& name, const std::string& part, const std::string& whole) const {
    return {name, "x", Throughput(part) / Throughput(whole), Better::kNeither};
  }

  Options options_;
  const Side side_;
  const bool odd_;
  const std::atomic<bool>& cancelled_;
  Turn turn_;
};

}  // namespace

absl::StatusOr<BenchReport> ClientPortBench(const Options& options,
                                            const std::atomic<bool>& cancelled) {
  if (absl::Status status = FindGoLoad(options); !status.ok()) return status;
  std::string load =
      fmt::format("etcd's Go client, {} calls on {} connections for {}; {} keys, values of {} B",
                  options.clients, options.connections, absl::FormatDuration(options.duration),
                  options.key_space, options.value_size);
  load += options.command == Command::kIdle
              ? fmt::format("; {} idle connections to the leader, quiet for {}", options.port.idle,
                            absl::FormatDuration(options.port.quiet))
              : "; gets are linearizable";
  return SideBySide(
      options, load,
      [&](Side side, uint32_t run) { return ClientPortRun(options, side, run, cancelled).Run(); },
      PortGoals(options));
}

}  // namespace holdfast::bench
