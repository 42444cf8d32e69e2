// The part "http" of `holdfast-bench agent`. It sends Workers KV gets over HTTP at a fixed rate, to
// the agent and to the member.
#include <fmt/format.h>
#include <sys/prctl.h>

#include <chrono>
#include <thread>
#include <utility>

#include "base/rng.h"
#include "bench/cluster/monotonic.h"
#include "bench/harness/http_client.h"
#include "bench/load/histogram.h"
#include "bench/suites/agent.h"

namespace holdfast::bench {
namespace {

constexpr char kHttpTitle[] = "Workers KV get";
constexpr uint64_t kHttpKeys = 1000;
constexpr size_t kHttpValueBytes = 300;
constexpr int64_t kHttpConnections = 4;

std::string HttpTargetOf(uint64_t key) { return fmt::format("/kv/bench/key-{}", key); }

struct HttpGets {
  LatencyHistogram latency;
  absl::Status status;
};

// Latency is measured from the time at which a get was due, so a slow get also delays those after
// it.
HttpGets GetAtRate(const AgentBenchEnv& env, const std::string& endpoint, int64_t connection,
                   int64_t begin_ns) {
  prctl(PR_SET_TIMERSLACK, 1);
  const Options& options = env.options;
  const auto gap_ns = static_cast<int64_t>(1e9 / options.agent.http_rate);
  const int64_t measured_ns = begin_ns + absl::ToInt64Nanoseconds(options.warmup);
  const int64_t end_ns = measured_ns + absl::ToInt64Nanoseconds(options.duration);
  base::Rng rng(options.seed + static_cast<uint64_t>(connection));
  HttpClient client(endpoint);
  HttpGets gets;
  for (int64_t due_ns = begin_ns + connection * gap_ns; due_ns < end_ns && !env.cancelled;
       due_ns += kHttpConnections * gap_ns) {
    std::this_thread::sleep_for(std::chrono::nanoseconds(due_ns - MonotonicNs()));
    const auto value = client.Request("GET", HttpTargetOf(rng.Below(kHttpKeys)));
    gets.status = value.status();
    if (value.ok() && value->size() != kHttpValueBytes) {
      gets.status = absl::DataLossError("a get over HTTP returned another value");
    }
    if (!gets.status.ok()) break;
    if (due_ns >= measured_ns) gets.latency.Record(MonotonicNs() - due_ns);
  }
  return gets;
}

absl::Status MeasureHttpAt(const AgentBenchEnv& env, const std::string& name,
                           const std::string& endpoint, pid_t pid, Table& table) {
  std::vector<HttpGets> results(kHttpConnections);
  std::vector<std::thread> threads;
  threads.reserve(kHttpConnections);
  const CpuSample begin = TakeCpuSample({pid});
  for (int64_t i = 0; i < kHttpConnections; ++i) {
    threads.emplace_back(
        [&, i] { results[static_cast<size_t>(i)] = GetAtRate(env, endpoint, i, begin.taken_ns); });
  }
  for (std::thread& thread : threads) thread.join();
  const CpuSample end = TakeCpuSample({pid});
  if (env.cancelled) return absl::CancelledError("interrupted");
  LatencyHistogram latency;
  for (const HttpGets& gets : results) {
    if (!gets.status.ok()) return gets.status;
    latency.Merge(gets.latency);
  }
  const double calls = env.options.agent.http_rate *
                       absl::ToDoubleSeconds(env.options.warmup + env.options.duration);
  const auto ms = [&latency](double q) { return double(latency.QuantileNs(q)) * 1e-6; };
  table.metrics.push_back({name + "_p50", "ms", ms(0.5), Better::kLower});
  table.metrics.push_back({name + "_p99", "ms", ms(0.99), Better::kLower});
  table.metrics.push_back(
      {name + "_cpu", "us", (end.servers - begin.servers) * 1e6 / calls, Better::kLower});
  return absl::OkStatus();
}

}  // namespace

absl::Status MeasureAgentHttp(const AgentBenchEnv& env, Turn& turn) {
  if (absl::Status status = CreateKvNamespace(env.member(), "bench"); !status.ok()) return status;
  HttpClient writer(env.member());
  for (uint64_t key = 0; key < kHttpKeys; ++key) {
    const auto put = writer.Request("PUT", HttpTargetOf(key), std::string(kHttpValueBytes, 'v'));
    if (!put.ok()) return put.status();
  }
  const auto agent = AgentProcess::Start(
      {.program = env.options.agent.program, .endpoints = {env.member()}, .prefix = "/kv/"},
      *env.servers.cluster, env.cancelled);
  if (!agent.ok()) return agent.status();
  Table table = {.title = kHttpTitle, .metrics = {}};
  absl::Status status = MeasureHttpAt(env, "member", env.member(), env.servers.LeaderPid(), table);
  if (status.ok()) {
    status = MeasureHttpAt(env, "agent", (*agent)->endpoint(), (*agent)->pid(), table);
  }
  if (status.ok()) turn.tables.push_back(std::move(table));
  return status;
}

void AddAgentHttpGoals(std::vector<SuiteGoal>& goals) {
  goals.push_back({.table = kHttpTitle, .metric = "agent_p99", .bound = 1, .at_least = false});
}

}  // namespace holdfast::bench
