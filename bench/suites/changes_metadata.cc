// Measures the members' CPU time per put, relative to a holdfastd that stores no revision metadata
// ("notes"), or to a cluster without a schema.
//
// A shared machine drifts within seconds, so both clusters run at the same time and alternate in
// short intervals (slices). Even two clusters of the same binary differ by more than the effect
// being measured, so each pair of clusters is new.
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <memory>
#include <span>
#include <string>
#include <utility>

#include "bench/cluster/connect.h"
#include "bench/harness/session.h"
#include "bench/suites/changes.h"
#include "holdfast/rollouts.grpc.pb.h"

namespace holdfast::bench {
namespace {

constexpr double kMetadataCostGoal = 1.02;
constexpr double kSchemaCostGoal = 1.3;
constexpr int kPutCostWarmUpSlices = 2;

struct PutCostLoad {
  const char* title;
  Api api;
  uint32_t callers;
  uint64_t puts;      // Per slice, which then takes about a tenth of a second.
  double goal = 0;    // The highest ratio, or 0 for none.
  size_t routes = 0;  // If not 0, the value is JSON with so many routes.
};
constexpr std::array<PutCostLoad, 2> kMetadataCostLoads = {
    {{"notes, native puts", Api::kNative, 1000, 8000, kMetadataCostGoal},
     {"notes, unary puts", Api::kUnary, 100, 2000, kMetadataCostGoal}}};
// A route has about 100 bytes.
constexpr std::array<PutCostLoad, 3> kSchemaCostLoads = {
    {{"schema, small object", Api::kUnary, 100, 2000, kSchemaCostGoal, 1},
     {"schema, 140 kB", Api::kUnary, 1, 20, 0, 1400},
     {"schema, 1.4 MB", Api::kUnary, 1, 2, 0, 14'000}}};
constexpr std::array<PutCostLoad, 1> kOtherPrefixLoads = {
    {{"schema of another prefix", Api::kUnary, 100, 2000, kMetadataCostGoal, 1}}};

constexpr const char* kRoutesSchema = R"({
  "definitions": {"route": {
    "type": "object", "required": ["host", "port"], "additionalProperties": false,
    "properties": {"host": {"type": "string", "pattern": "^[a-z0-9.-]+$"},
                   "port": {"type": "integer", "minimum": 1, "maximum": 65535},
                   "weight": {"type": "number", "minimum": 0},
                   "protocol": {"enum": ["http", "https", "grpc"]},
                   "enabled": {"type": "boolean"}}}},
  "if": {"type": "array"},
  "then": {"items": {"$ref": "#/definitions/route"}},
  "else": {"$ref": "#/definitions/route"}})";

// Returns one object, or a list of them.
std::string RoutesJson(size_t routes) {
  std::string all;
  for (size_t i = 0; i < routes; ++i) {
    all += fmt::format(R"({}{{"host":"origin-{:05}.eu-west.example.com","port":8443,"weight":0.25,)"
                       R"("protocol":"https","enabled":true}})",
                       i == 0 ? "" : ",", i);
  }
  return routes > 1 ? "[" + all + "]" : all;
}

class PutCostCluster {
 public:
  PutCostCluster(Options options, const std::atomic<bool>& cancelled)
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
  absl::Status SetSchema(const std::string& prefix) const {
    v1::SetSchemasRequest request;
    request.add_schemas()->set_key(prefix);
    request.mutable_schemas(0)->set_json(kRoutesSchema);
    v1::Rollouts::Stub stub(ConnectChannel(servers_.endpoints.front()));
    grpc::ClientContext context;
    v1::SetSchemasResponse response;
    const grpc::Status status = stub.SetSchemas(&context, request, &response);
    return status.ok() ? absl::OkStatus() : absl::UnavailableError(status.error_message());
  }
  const std::string& version() const { return servers_.version; }

  // Returns the CPU microseconds of all members per put.
  absl::StatusOr<double> Slice(const PutCostLoad& load) {
    load_.total = load.puts;
    const CpuSample begin = TakeCpuSample(servers_.pids);
    const auto result = session_->RunOnce({.workload = PutWorkload(),
                                           .run = runs_++,
                                           .api = load.api,
                                           .clients = load.callers,
                                           .value = RoutesJson(load.routes)});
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
absl::StatusOr<std::vector<Metric>> AlternateSlices(const PutCostLoad& load, uint32_t slices,
                                                    PutCostCluster& with, PutCostCluster& without) {
  std::vector<std::vector<Metric>> rounds;
  for (uint32_t round = 0; round < kPutCostWarmUpSlices + slices; ++round) {
    std::array<double, 2> us = {};
    for (const uint32_t side : {round % 2, 1 - round % 2}) {
      const auto one = (side == 0 ? with : without).Slice(load);
      if (!one.ok()) return one.status();
      us[side] = *one;
    }
    if (round < kPutCostWarmUpSlices) continue;
    rounds.push_back({{"with_to_without", "x", us[0] / us[1]},
                      {"server_cpu_with", "us/op", us[0]},
                      {"server_cpu_without", "us/op", us[1]}});
  }
  std::vector<Metric> medians;
  for (const Spread& spread : SpreadOf(rounds)) medians.push_back(spread.median);
  return medians;
}

// Compares a cluster whose `schema_prefix` has a schema, unless that is empty, with `other`.
absl::Status ComparePutCosts(const Options& options, const std::atomic<bool>& cancelled,
                             std::span<const PutCostLoad> loads, const std::string& schema_prefix,
                             Side other, std::vector<Turn>& turns, std::vector<SuiteGoal>& goals) {
  const uint32_t pairs = options.changes.pairs;
  turns.resize(std::max<size_t>(turns.size(), pairs));
  for (const PutCostLoad& load : loads) {
    if (load.goal == 0) continue;
    goals.push_back({.table = load.title,
                     .metric = "with_to_without",
                     .bound = load.goal,
                     .at_least = false,
                     .turns = pairs});
  }
  for (uint32_t pair = 0; pair < pairs; ++pair) {
    PutCostCluster with(options, cancelled);
    PutCostCluster without(options, cancelled);
    absl::Status status;
    for (const uint32_t side : {pair % 2, 1 - pair % 2}) {
      if (status.ok()) status = side == 0 ? with.Start(Side::kHoldfast) : without.Start(other);
    }
    if (status.ok() && !schema_prefix.empty()) status = with.SetSchema(schema_prefix);
    if (!status.ok()) return status;
    turns[pair].version = with.version();
    for (const PutCostLoad& load : loads) {
      auto metrics = AlternateSlices(load, options.changes.slices, with, without);
      if (!metrics.ok()) return metrics.status();
      Progress(Side::kHoldfast, fmt::format("{}, pair {}: {:.3f} times", load.title, pair + 1,
                                            metrics->front().value));
      turns[pair].tables.push_back({load.title, *std::move(metrics)});
    }
  }
  return absl::OkStatus();
}

}  // namespace

absl::Status MeasureMetadata(const Options& options, const std::atomic<bool>& cancelled,
                             std::vector<Turn>& turns, std::vector<SuiteGoal>& goals) {
  return ComparePutCosts(options, cancelled, kMetadataCostLoads, "", Side::kBefore, turns, goals);
}

absl::Status MeasureSchemas(const Options& options, const std::atomic<bool>& cancelled,
                            std::vector<Turn>& turns, std::vector<SuiteGoal>& goals) {
  Options load = options;
  load.key_prefix = "/routes/";
  const absl::Status status = ComparePutCosts(load, cancelled, kSchemaCostLoads, load.key_prefix,
                                              Side::kHoldfast, turns, goals);
  if (!status.ok()) return status;
  return ComparePutCosts(load, cancelled, kOtherPrefixLoads, "/other/", Side::kHoldfast, turns,
                         goals);
}

}  // namespace holdfast::bench
