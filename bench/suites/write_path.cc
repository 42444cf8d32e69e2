#include "bench/suites/write_path.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/strings.h"
#include "bench/cluster/monotonic.h"
#include "bench/harness/session.h"
#include "bench/load/kernel_counts.h"
#include "bench/suites/watch.h"

namespace holdfast::bench {
namespace {

constexpr absl::Duration kLoadedSettleLimit = absl::Seconds(10);
constexpr absl::Duration kCountingWarmup = absl::Milliseconds(100);
constexpr absl::Duration kLongestCounting = absl::Seconds(1);
// The number of etcd's clients in the part "native". More would not make its puts cheaper.
constexpr uint32_t kEtcdCallers = 1000;

struct Part {
  const char* name;  // The name in --parts.
  const char* title;
  const char* metric;
  double times_etcd;
  bool at_least;
};
constexpr Part kSinglePut = {"lone", "a lone put", "latency_p50", 0.7, false};
constexpr Part kMany = {"many", "many clients", "throughput", 2.2, true};
constexpr Part kNative = {"native", "native puts", "server_cpu", 0.125, false};
constexpr Part kWatched = {"watched", "with watchers", "server_cpu", 0.6, false};

bool Chosen(const Options& options, const Part& part) {
  return std::ranges::count(options.write_path.parts, std::string_view(part.name)) > 0;
}

// Counts the members' context switches and system calls in a separate pass, after the timed one.
class CountingPass {
 public:
  explicit CountingPass(const std::vector<pid_t>& pids)
      : switches_(KernelCounter::Open(KernelEvent::kContextSwitch, pids)),
        calls_(KernelCounter::Open(KernelEvent::kSystemCall, pids)) {}

  void Observe(bool begin) {
    (begin ? begin_ : end_) = Reading{.ns = MonotonicNs(),
                                      .switches = switches_.ok() ? (*switches_)->Read() : 0,
                                      .calls = calls_.ok() ? (*calls_)->Read() : 0};
  }

  bool Covers(int64_t ns) const { return begin_.ns <= ns && ns < end_.ns; }

  // Adds a separate table for each count, because a run may lack one, and all tables with the same
  // title must have the same metrics.
  void Report(const Part& part, uint64_t puts, Turn& turn) const {
    const auto add = [&](const char* name, const absl::Status& opened, int64_t count) {
      if (opened.ok() && puts > 0) {
        turn.tables.push_back(
            {fmt::format("{}, {}", part.title, name),
             {{"all_members", "a put", double(count) / double(puts), Better::kLower}}});
        return;
      }
      const std::string note =
          fmt::format("{} are not counted: {}", name,
                      opened.ok() ? "no put succeeded meanwhile" : base::Message(opened));
      if (std::ranges::count(turn.notes, note) == 0) turn.notes.push_back(note);
    };
    add("switches", switches_.status(), end_.switches - begin_.switches);
    add("system calls", calls_.status(), end_.calls - begin_.calls);
  }

 private:
  struct Reading {
    int64_t ns = 0;
    int64_t switches = 0;
    int64_t calls = 0;
  };

  const absl::StatusOr<std::unique_ptr<KernelCounter>> switches_;
  const absl::StatusOr<std::unique_ptr<KernelCounter>> calls_;
  Reading begin_;
  Reading end_;
};

class WritePathRun {
 public:
  WritePathRun(const Options& options, Side side, uint32_t run, const std::atomic<bool>& cancelled)
      : options_(options), side_(side), run_(run), cancelled_(cancelled) {}

  absl::StatusOr<Turn> Run() {
    absl::Status status;
    if (Chosen(options_, kSinglePut) || Chosen(options_, kMany) || Chosen(options_, kNative)) {
      status = ClosedLoops();
    }
    if (status.ok() && Chosen(options_, kWatched)) status = Watched();
    if (absl::IsCancelled(status)) return status;
    if (!status.ok()) turn_.wrong.emplace_back(base::Message(status));
    return turn_;
  }

 private:
  absl::Duration CountingTime() const { return std::min(options_.duration, kLongestCounting); }

  // As in `compare`, the closed-loop parts share one cluster with preloaded keys.
  absl::Status ClosedLoops() {
    const auto servers = OpenServers(options_, side_, cancelled_);
    if (!servers.ok()) return servers.status();
    turn_.version = servers->version;
    const auto loader = Session::Open(options_, servers->endpoints, servers->pids, cancelled_);
    absl::Status status =
        loader.ok() ? (*loader)->Load(options_.key_space).status() : loader.status();
    if (!status.ok()) return status;
    status = SleepUntilQuiet(servers->pids, kLoadedSettleLimit, cancelled_, kBrieflyQuiet).status();
    if (status.ok() && Chosen(options_, kSinglePut)) status = ClosedLoop(*servers, kSinglePut, 1);
    if (status.ok() && Chosen(options_, kMany)) {
      status = ClosedLoop(*servers, kMany, options_.clients);
    }
    if (status.ok() && Chosen(options_, kNative)) {
      status = side_ == Side::kEtcd
                   ? ClosedLoop(*servers, kNative, kEtcdCallers)
                   : ClosedLoop(*servers, kNative, options_.compare.native_callers, Api::kNative);
    }
    return status;
  }

  absl::Status ClosedLoop(const Servers& servers, const Part& part, uint32_t clients,
                          Api api = Api::kUnary) {
    Options load = options_;
    load.rate = 0;
    load.clients = clients;
    load.leader_only = clients == 1;  // Otherwise the result would depend on which member leads.
    const auto timed = Put(servers, load, api, nullptr);
    if (!timed.ok()) return timed.status();
    if (timed->stats.ok() == 0) return absl::UnavailableError("no put was made within --duration");
    Add(part, MetricsOf(*timed));
    if (!options_.write_path.counts) return absl::OkStatus();

    load.warmup = kCountingWarmup;
    load.duration = CountingTime();
    CountingPass pass(servers.pids);
    const auto counted = Put(servers, load, api, [&pass](bool begin) { pass.Observe(begin); });
    if (counted.ok()) pass.Report(part, counted->stats.CompletedInWindow(), turn_);
    return counted.status();
  }

  absl::StatusOr<RunResult> Put(const Servers& servers, const Options& load, Api api,
                                const std::function<void(bool)>& observe) const {
    const auto session = Session::Open(load, servers.endpoints, servers.pids, cancelled_);
    if (!session.ok()) return session.status();
    auto result = (*session)->RunOnce(
        {.workload = PutWorkload(), .run = run_, .api = api, .observe = observe});
    if (!result.ok() || result->stats.errors().empty()) return result;
    const auto& [code, error] = *result->stats.errors().begin();
    return absl::UnavailableError(
        fmt::format("{} puts failed with {}: {}", error.count, CodeName(code), error.example));
  }

  absl::Status Watched() {
    std::unique_ptr<CountingPass> pass;
    const auto count = [&](const Servers& servers) {
      if (!options_.write_path.counts) return absl::OkStatus();
      pass = std::make_unique<CountingPass>(servers.pids);
      absl::Status status = SleepFor(kCountingWarmup, cancelled_);
      pass->Observe(/*begin=*/true);
      status.Update(SleepFor(CountingTime(), cancelled_));
      pass->Observe(/*begin=*/false);
      return status;
    };
    const auto watched = PutWithWatchers(options_, side_, count, cancelled_);
    if (!watched.ok()) return watched.status();
    const Turn& turn = watched->turn;
    turn_.version = turn.version;
    turn_.wrong = turn.wrong;
    turn_.notes.insert(turn_.notes.end(), turn.notes.begin(), turn.notes.end());
    Add(kWatched, turn.tables.front().metrics);
    if (pass != nullptr) {
      const auto covered = [&pass](int64_t ns) { return pass->Covers(ns); };
      pass->Report(kWatched, uint64_t(std::ranges::count_if(watched->answered_ns, covered)), turn_);
    }
    return absl::OkStatus();
  }

  // Keeps only the rate, two latency quantiles and the CPU use of a load's metrics.
  void Add(const Part& part, std::vector<Metric> metrics) {
    std::erase_if(metrics, [](const Metric& metric) {
      const std::string& name = metric.name;
      return !metric.unit.ends_with("/s") && !name.ends_with("p50") && !name.ends_with("p99") &&
             !name.ends_with("_cpu");
    });
    for (const Metric& metric : metrics) {
      if (metric.name != part.metric) continue;
      Progress(side_, fmt::format("{}: {} {} {}", part.title, metric.name,
                                  ShortNumber(metric.value), metric.unit));
    }
    AddMeasured({part.title, std::move(metrics)}, turn_);
  }

  const Options& options_;
  const Side side_;
  const uint32_t run_;
  const std::atomic<bool>& cancelled_;
  Turn turn_;
};

}  // namespace

absl::StatusOr<BenchReport> WritePathBench(const Options& options,
                                           const std::atomic<bool>& cancelled) {
  std::vector<SuiteGoal> goals;
  for (const Part& part : {kSinglePut, kMany, kWatched, kNative}) {
    if (!Chosen(options, part)) continue;
    goals.push_back({.table = part.title,
                     .metric = part.metric,
                     .bound = part.times_etcd,
                     .at_least = part.at_least,
                     .times_etcd = true});
  }
  const std::string load = fmt::format(
      "unary puts of {} B for {}: one client at the leader; {} at all members; {} per second with "
      "{} watchers on {} streams; native puts from {} callers, compared with {} unary clients of "
      "etcd",
      options.value_size, absl::FormatDuration(options.duration), options.clients, options.rate,
      options.watch.watchers, options.watch.streams, options.compare.native_callers, kEtcdCallers);
  return SideBySide(
      options, load,
      [&](Side side, uint32_t run) { return WritePathRun(options, side, run, cancelled).Run(); },
      goals);
}

}  // namespace holdfast::bench
