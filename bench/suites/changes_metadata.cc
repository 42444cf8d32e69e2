// Measures the members' CPU time per put, relative to a holdfastd that stores no revision metadata
// ("notes").
//
// A shared machine drifts within seconds, so both clusters run at the same time and alternate in
// short intervals (slices). Even two clusters of the same binary differ by more than the effect
// being measured, so each pair of clusters is new.
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <memory>
#include <utility>

#include "bench/harness/session.h"
#include "bench/suites/changes.h"

namespace holdfast::bench {
namespace {

constexpr double kMetadataCostGoal = 1.02;
constexpr int kMetadataWarmUpSlices = 2;

struct MetadataCostLoad {
  const char* title;
  Api api;
  uint32_t callers;
  uint64_t puts;  // Per slice, which then takes about a tenth of a second.
};
constexpr std::array<MetadataCostLoad, 2> kMetadataCostLoads = {
    {{"notes, native puts", Api::kNative, 1000, 8000},
     {"notes, unary puts", Api::kUnary, 100, 2000}}};

class MetadataCostCluster {
 public:
  MetadataCostCluster(Options options, const std::atomic<bool>& cancelled)
      : load_(std::move(options)), cancelled_(cancelled) {
    load_.warmup = absl::ZeroDuration();
    load_.rate = 0;
    load_.leader_only = true;  // Otherwise the result would depend on which member leads.
  }

  absl::Status Start(Side side) {
    auto servers = OpenServers(load_, side, cancelled_);
    if (!servers.ok()) return servers.status();
    servers_ = *std::move(servers);
    auto session = Session::Open(load_, servers_.endpoints, servers_.pids, cancelled_);
    if (!session.ok()) return session.status();
    session_ = *std::move(session);
    return session_->Load(load_.key_space).status();
  }
  const std::string& version() const { return servers_.version; }

  // Returns the CPU microseconds of all members per put.
  absl::StatusOr<double> Slice(const MetadataCostLoad& load) {
    load_.total = load.puts;
    const CpuSample begin = TakeCpuSample(servers_.pids);
    const auto result = session_->RunOnce(
        {.workload = PutWorkload(), .run = runs_++, .api = load.api, .clients = load.callers});
    if (!result.ok()) return result.status();
    if (!result->stats.errors().empty()) {
      return absl::UnavailableError("a put failed: " +
                                    result->stats.errors().begin()->second.example);
    }
    return (TakeCpuSample(servers_.pids).servers - begin.servers) * 1e6 / double(load.puts);
  }

 private:
  Options load_;  // The session reads it in each run.
  const std::atomic<bool>& cancelled_;
  Servers servers_;
  std::unique_ptr<Session> session_;
  uint32_t runs_ = 0;
};

// Returns medians, because a flush of the store affects only one slice.
absl::StatusOr<std::vector<Metric>> AlternateSlices(const MetadataCostLoad& load, uint32_t slices,
                                                    MetadataCostCluster& with,
                                                    MetadataCostCluster& without) {
  std::vector<std::vector<Metric>> rounds;
  for (uint32_t round = 0; round < kMetadataWarmUpSlices + slices; ++round) {
    std::array<double, 2> us = {};
    for (const uint32_t side : {round % 2, 1 - round % 2}) {
      const auto one = (side == 0 ? with : without).Slice(load);
      if (!one.ok()) return one.status();
      us[side] = *one;
    }
    if (round < kMetadataWarmUpSlices) continue;
    rounds.push_back({{"with_to_without", "x", us[0] / us[1]},
                      {"server_cpu_with", "us/op", us[0]},
                      {"server_cpu_without", "us/op", us[1]}});
  }
  std::vector<Metric> medians;
  for (const Spread& spread : SpreadOf(rounds)) medians.push_back(spread.median);
  return medians;
}

}  // namespace

absl::Status MeasureMetadata(const Options& options, const std::atomic<bool>& cancelled,
                             std::vector<Turn>& turns, std::vector<SuiteGoal>& goals) {
  const uint32_t pairs = options.changes.pairs;
  turns.resize(std::max<size_t>(turns.size(), pairs));
  for (const MetadataCostLoad& load : kMetadataCostLoads) {
    goals.push_back({.table = load.title,
                     .metric = "with_to_without",
                     .bound = kMetadataCostGoal,
                     .at_least = false,
                     .turns = pairs});
  }
  for (uint32_t pair = 0; pair < pairs; ++pair) {
    MetadataCostCluster with(options, cancelled);
    MetadataCostCluster without(options, cancelled);
    absl::Status status;
    for (const uint32_t side : {pair % 2, 1 - pair % 2}) {
      if (status.ok())
        status = side == 0 ? with.Start(Side::kHoldfast) : without.Start(Side::kBefore);
    }
    if (!status.ok()) return status;
    turns[pair].version = with.version();
    for (const MetadataCostLoad& load : kMetadataCostLoads) {
      auto metrics = AlternateSlices(load, options.changes.slices, with, without);
      if (!metrics.ok()) return metrics.status();
      Progress(Side::kHoldfast, fmt::format("{}, pair {}: {:.3f} times", load.title, pair + 1,
                                            metrics->front().value));
      turns[pair].tables.push_back({load.title, *std::move(metrics)});
    }
  }
  return absl::OkStatus();
}

}  // namespace holdfast::bench
