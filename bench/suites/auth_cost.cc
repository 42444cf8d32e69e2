// Measures the members' CPU time per call with auth on, relative to that with auth off.
//
// A shared machine drifts by tens of percent within seconds, and two clusters differ by more than
// the effect being measured. So the same processes switch auth on and off between short intervals
// (slices), and each slice is compared with its neighbor. A third slice, also with auth off, shows
// the remaining noise.
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <memory>

#include "bench/cluster/connect.h"
#include "bench/harness/auth_calls.h"
#include "bench/suites/auth.h"

namespace holdfast::bench {
namespace {

constexpr char kCostUser[] = "ordinary";
constexpr double kPutCostGoal = 1.03;
constexpr double kGetCostGoal = 1.05;
// The unmeasured lead-in is this many times shorter than its slice.
constexpr uint64_t kLeadInShare = 8;
constexpr int kWarmUpSlices = 5;

class CostPairs {
 public:
  CostPairs(AuthRun& run, const Servers& servers)
      : run_(run), servers_(servers), load_(run.options) {
    load_.warmup = absl::ZeroDuration();
  }

  absl::Status Prepare() {
    absl::Status status = SetUpAuth(servers_.endpoints, load_.key_prefix, {kCostUser});
    if (!status.ok()) return status;
    auto session = Session::Open(load_, servers_.endpoints, servers_.pids, run_.cancelled);
    if (!session.ok()) return session.status();
    session_ = *std::move(session);
    status = session_->Load(load_.key_space).status();
    return status.ok() ? Switch(true) : status;
  }

  absl::Status Measure(const Workload& workload, const std::string& title) {
    workload_ = workload;
    // A slice is a number of calls, not a time, because calls in flight at its edges would blur it.
    calls_ = load_.clients;
    for (int i = 0; i < kWarmUpSlices; ++i) {
      const auto warm = Calls(calls_);
      if (!warm.ok()) return warm.status();
      calls_ = std::max<uint64_t>(load_.clients, uint64_t(warm->stats.Throughput() *
                                                          absl::ToDoubleSeconds(load_.auth.slice)));
    }
    const CpuSample begin = TakeCpuSample(servers_.pids);
    for (uint32_t pair = 0; pair < load_.auth.pairs; ++pair) {
      const auto metrics = Pair();
      if (!metrics.ok()) return metrics.status();
      Progress(Side::kHoldfast,
               fmt::format("{}, pair {}: {:.3f} times", title, pair + 1, metrics->front().value));
      run_.Add(pair, {title, *metrics});
    }
    run_.NoteDisturbance(title, begin, servers_.pids);
    return absl::OkStatus();
  }

 private:
  enum Kind : size_t { kOff, kOn, kControl };

  // Returns medians, because a flush of the store affects only one slice.
  absl::StatusOr<std::vector<Metric>> Pair() {
    std::vector<std::vector<Metric>> rounds;
    for (uint32_t round = 0; round < load_.auth.slices; ++round) {
      std::array<double, 3> us = {};
      for (const Kind kind : order_) {
        const auto one = Slice(kind == kOn);
        if (!one.ok()) return one.status();
        us[kind] = *one;
      }
      std::next_permutation(order_.begin(), order_.end());  // Cycles through all six orders.
      rounds.push_back({{"on_to_off", "x", us[kOn] / us[kOff]},
                        {"off_to_off", "x", us[kControl] / us[kOff]},
                        {"server_cpu_off", "us/op", us[kOff]},
                        {"server_cpu_on", "us/op", us[kOn]}});
    }
    std::vector<Metric> medians;
    for (const Spread& spread : SpreadOf(rounds)) medians.push_back(spread.median);
    return medians;
  }

  // Returns the CPU microseconds of all members per call.
  absl::StatusOr<double> Slice(bool on) {
    absl::Status status = Switch(on);
    if (status.ok()) status = AwaitIdle();
    if (status.ok()) status = Calls(calls_ / kLeadInShare + 1).status();
    if (!status.ok()) return status;
    const CpuSample begin = TakeCpuSample(servers_.pids);
    status = Calls(calls_).status();
    if (!status.ok()) return status;
    return (TakeCpuSample(servers_.pids).servers - begin.servers) * 1e6 / double(calls_);
  }

  // Always switches off and on first. Members flush their store when auth is enabled, and every
  // slice must follow the same work.
  absl::Status Switch(bool on) {
    UserCalls root(servers_.endpoints[0]);
    absl::Status status = on_ ? root.LogIn("root") : absl::OkStatus();
    if (status.ok()) status = root.SwitchAuth(false);
    if (status.ok()) status = root.SwitchAuth(true);
    if (status.ok()) status = root.LogIn("root");
    if (status.ok()) status = root.SwitchAuth(on);
    if (status.ok())
      status = LogInTo(servers_.endpoints, Credentials::Password(kCostUser, kBenchPassword));
    on_ = on;
    if (status.ok() && LoginOf(servers_.endpoints[0]).token.empty() == on) {
      return absl::InternalError("switching auth on or off had no effect");
    }
    return status.ok() ? AwaitApplied(servers_.endpoints, load_.key_prefix) : status;
  }

  // Waits until the compactions that a flush has started are finished.
  absl::Status AwaitIdle() {
    constexpr absl::Duration kPollInterval = absl::Milliseconds(10);
    constexpr int kPollsMax = 200;
    for (int attempt = 0; attempt < kPollsMax; ++attempt) {
      const double before = TakeCpuSample(servers_.pids).servers;
      if (absl::Status slept = SleepFor(kPollInterval, run_.cancelled); !slept.ok()) return slept;
      if (absl::Seconds(TakeCpuSample(servers_.pids).servers - before) < kPollInterval / 10) break;
    }
    return absl::OkStatus();
  }

  absl::StatusOr<RunResult> Calls(uint64_t count) {
    load_.total = count;
    auto result = session_->RunOnce({.workload = workload_, .run = runs_++, .api = load_.api});
    if (!result.ok() || result->stats.errors().empty()) return result;
    return absl::UnavailableError("a call failed: " +
                                  result->stats.errors().begin()->second.example);
  }

  AuthRun& run_;
  const Servers& servers_;
  Options load_;  // The session reads it in each run.
  std::unique_ptr<Session> session_;
  Workload workload_;
  uint64_t calls_ = 0;  // Calls per slice.
  uint32_t runs_ = 0;
  bool on_ = true;
  std::array<Kind, 3> order_ = {kOff, kOn, kControl};
};

}  // namespace

absl::Status MeasureAuthCost(AuthRun& run) {
  const AuthOptions& auth = run.options.auth;
  run.loads.push_back(fmt::format("{} pairs of {} intervals of {}, {} {} calls in flight",
                                  auth.pairs, auth.slices, absl::FormatDuration(auth.slice),
                                  run.options.clients,
                                  run.options.api == Api::kNative ? "native" : "unary"));
  for (const auto& [title, bound] : {std::pair{"gets", kGetCostGoal}, {"puts", kPutCostGoal}}) {
    run.goals.push_back({.table = title,
                         .metric = "on_to_off",
                         .bound = bound,
                         .at_least = false,
                         .turns = auth.pairs});
  }
  const auto servers = run.Start();
  if (!servers.ok()) return servers.status();
  CostPairs pairs(run, *servers);
  absl::Status status = pairs.Prepare();
  // Gets come first, because the background work that puts leave behind would be counted as theirs.
  if (status.ok()) status = pairs.Measure(GetWorkload(), "gets");
  return status.ok() ? pairs.Measure(PutWorkload(), "puts") : status;
}

}  // namespace holdfast::bench
