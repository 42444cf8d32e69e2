// Drill 24: a job floods its prefix, while another writer makes a few puts per second.
#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "bench/drills/all.h"
#include "bench/drills/server_view.h"
#include "bench/drills/store.h"
#include "bench/harness/put_load.h"

namespace holdfast::bench {
namespace {

struct FloodCase {
  const char* name;
  const char* prefix;  // Null if there is no flood.
  int64_t max_bytes = 0;
  int64_t max_rate = 0;
};
constexpr int64_t kFloodedBytesMax = int64_t{16} << 20;
constexpr std::array kFloodCases = {
    FloodCase{"no flood", nullptr}, FloodCase{"size and rate", "/rated/", kFloodedBytesMax, 100},
    FloodCase{"size only", "/sized/", kFloodedBytesMax}, FloodCase{"no limit", "/open/"}};
constexpr int kFloodRounds = 5;
constexpr absl::Duration kFloodTime = absl::Seconds(40);
constexpr double kFloodSlowdownGoal = 2;

struct FloodResult {
  PutLoad::Summary other;
  PutLoad::Summary job;
};

absl::Status MeasureFlood(DrillRun& run, const DrillStore& store, const char* prefix,
                          absl::Duration length, FloodResult* result) {
  const DataShape small("/other/", 24, 256, 1);
  const DataShape large(prefix != nullptr ? prefix : "/", 24, 1024, 1);
  PutLoadOptions options;
  options.endpoints = store.direct();
  // In a closed loop, the job would slow down, because the load generator pauses after an error.
  options.rate = 5000;
  options.clients = 1000;
  options.key = [first = result->job.ok](uint64_t number) { return first + number; };
  absl::StatusOr<std::unique_ptr<PutLoad>> job = nullptr;
  if (prefix != nullptr) job = PutLoad::Start(large, options, run.cancelled());
  options.rate = 200;
  const auto other = job.ok() ? PutLoad::Start(small, options, run.cancelled()) : job.status();
  if (!other.ok()) return other.status();
  absl::Status slept = run.Sleep(length);
  for (const auto& [load, total] :
       {std::pair(other->get(), &result->other), {job->get(), &result->job}}) {
    if (load == nullptr) continue;
    load->Stop();
    const PutLoad::Summary part = load->Between(0, INT64_MAX);
    total->latency.Merge(part.latency);
    total->ok += part.ok;
    total->failed += part.failed;
  }
  return slept;
}

}  // namespace

absl::Status FloodedPrefix(DrillRun& run) {
  const auto store = DrillStore::Start(run, {});
  absl::Status status = store.status();
  for (const FloodCase& one : kFloodCases) {
    if (!status.ok() || one.max_bytes == 0) continue;
    v1::PrefixLimits limits;
    limits.set_prefix(one.prefix);
    limits.set_max_bytes(one.max_bytes);
    if (one.max_rate != 0) limits.set_max_writes_per_second(one.max_rate);
    status = LimitPrefix((*store)->direct(), limits);
  }
  const absl::Duration asked = run.options().drill.length;
  const absl::Duration length = (asked > absl::ZeroDuration() ? asked : kFloodTime) /
                                (kFloodRounds * std::ssize(kFloodCases));
  // The first two cases take turns. The others follow, because their compactions outlast them.
  std::array<FloodResult, kFloodCases.size()> results;
  const auto measure = [&](size_t i, int rounds) {
    if (status.ok())
      status = MeasureFlood(run, **store, kFloodCases[i].prefix, rounds * length, &results[i]);
  };
  for (int turn = 0; turn < 2 * kFloodRounds; ++turn) measure(turn % 2, 1);
  for (size_t i = 2; i < kFloodCases.size(); ++i) measure(i, kFloodRounds);
  if (!status.ok()) return status;

  const auto p99_ms = [&](size_t i) {
    return static_cast<double>(results[i].other.latency.QuantileNs(0.99)) / 1e6;
  };
  DrillTable table = {.title = "the other writer, by the limits of the flooded prefix",
                      .columns = {"", "p99", "relative", "job's puts written", "rejected"}};
  for (size_t i = 0; i < results.size(); ++i) {
    table.rows.push_back({kFloodCases[i].name, fmt::format("{:.1f} ms", p99_ms(i)),
                          fmt::format("{:.1f}", p99_ms(i) / p99_ms(0)),
                          fmt::to_string(results[i].job.ok),
                          fmt::to_string(results[i].job.failed)});
  }
  const uint64_t failed = results[1].other.failed + results[2].other.failed;
  run.AddGoal("failed puts beside a limited prefix", failed == 0, fmt::to_string(failed), "0");
  run.AddSpeedGoal("p99 beside a prefix with a size and a rate, relative to no flood", true,
                   p99_ms(1) <= kFloodSlowdownGoal * p99_ms(0), table.rows[1][2],
                   fmt::format("<= {}", kFloodSlowdownGoal));
  run.AddTable(std::move(table));
  return absl::OkStatus();
}

}  // namespace holdfast::bench
