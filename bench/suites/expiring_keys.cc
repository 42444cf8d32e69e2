#include "bench/suites/expiring_keys.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <memory>
#include <utility>

#include "absl/time/clock.h"
#include "base/strings.h"
#include "bench/cluster/monotonic.h"
#include "bench/harness/metrics_page.h"
#include "bench/harness/put_load.h"
#include "bench/harness/raw_calls.h"
#include "etcd/rpc.pb.h"

namespace holdfast::bench {
namespace {

constexpr char kTtlCostTitle[] = "puts with a TTL";
constexpr char kTtlMemoryTitle[] = "memory with expiring keys";
constexpr char kTtlExpiryTitle[] = "keys that expire in one second";
constexpr uint64_t kTtlCostPutsMax = 200'000;
constexpr absl::Duration kTtlSettleLimit = absl::Seconds(30);
constexpr absl::Duration kTtlPoll = absl::Milliseconds(100);
constexpr absl::Duration kTtlExpiryLimit = absl::Minutes(10);

// A new cluster for one measurement.
class TtlCluster {
 public:
  TtlCluster(const Options& options, const std::atomic<bool>& cancelled)
      : options_(options),
        cancelled_(cancelled),
        keys_(options.lease.ttl_keys),
        shape_(options.key_prefix, options.key_size, options.value_size, options.seed) {}

  absl::Status Open() {
    auto servers = OpenServers(options_, Side::kHoldfast, cancelled_);
    if (!servers.ok()) return servers.status();
    servers_ = *std::move(servers);
    auto channels = RawChannels::Open(servers_.endpoints, servers_.endpoints.size());
    if (!channels.ok()) return channels.status();
    channels_ = *std::move(channels);
    return absl::OkStatus();
  }
  const std::string& version() const { return servers_.version; }

  // Writes all keys, lets the members settle, and returns the memory of the largest.
  absl::StatusOr<Memory> Load(int64_t expires) {
    const uint64_t batch = options_.txn_ops;
    CallPlan plan;
    plan.method = "/etcdserverpb.KV/Txn";
    plan.calls = (keys_ + batch - 1) / batch;
    plan.request = [&](uint64_t n) {
      etcdserverpb::TxnRequest txn;
      for (uint64_t key = n * batch; key < std::min(keys_, (n + 1) * batch); ++key) {
        etcdserverpb::PutRequest& put = *txn.add_success()->mutable_request_put();
        put = PutOf(key);
        put.set_holdfast_expires(expires);
      }
      return Pack(txn);
    };
    if (auto calls = RunCalls(*channels_, plan, cancelled_); !calls.ok()) return calls.status();
    const auto quiet = SleepUntilQuiet(servers_.pids, kTtlSettleLimit, cancelled_);
    if (!quiet.ok()) return quiet.status();
    return LargestMemory(servers_.pids);
  }

  // Returns the CPU seconds of all members per put, including the flushes and compactions that the
  // puts cause.
  absl::StatusOr<double> CostOfPuts(int64_t ttl) {
    CallPlan plan;
    plan.method = "/etcdserverpb.KV/Put";
    plan.calls = std::min(keys_, kTtlCostPutsMax);
    plan.clients = options_.clients;
    plan.request = [&](uint64_t n) {
      etcdserverpb::PutRequest put = PutOf(n);
      put.set_holdfast_ttl(ttl);
      return Pack(put);
    };
    const CpuSample begin = TakeCpuSample(servers_.pids);
    if (auto calls = RunCalls(*channels_, plan, cancelled_); !calls.ok()) return calls.status();
    const auto quiet = SleepUntilQuiet(servers_.pids, kTtlSettleLimit, cancelled_, kBrieflyQuiet);
    if (!quiet.ok()) return quiet.status();
    return (TakeCpuSample(servers_.pids).servers - begin.servers) / double(plan.calls);
  }

  // Measures how fast the keys expire. Background puts start some time before the keys are due.
  absl::Status MeasureExpiry(absl::Time due, Turn& turn) {
    const absl::Duration lead = options_.warmup + options_.duration;
    if (absl::Now() > due - lead) {
      return absl::DeadlineExceededError("loading the keys took too long: raise --expire-ttl");
    }
    if (absl::Status slept = SleepFor(due - lead - absl::Now(), cancelled_); !slept.ok()) {
      return slept;
    }
    PutLoadOptions load = PutLoadOptionsOf(options_, servers_.endpoints);
    load.key = [this](uint64_t n) { return keys_ + n % 1000; };
    const auto puts = PutLoad::Start(shape_, load, cancelled_);
    if (!puts.ok()) return puts.status();
    const int64_t due_ns = MonotonicNs() + absl::ToInt64Nanoseconds(due - absl::Now());
    for (double left = 1; left > 0;) {
      if (absl::Status slept = SleepFor(kTtlPoll, cancelled_); !slept.ok()) return slept;
      const auto page = HttpGet(servers_.endpoints.front(), "/metrics", options_.timeout);
      if (!page.ok()) return page.status();
      left = SumOfMetric(*page, "holdfast_expiring_keys");
      if (left < double(keys_) && absl::Now() < due) return absl::DataLossError("keys went early");
      if (absl::Now() > due + kTtlExpiryLimit) return absl::DataLossError("keys did not expire");
    }
    const int64_t end_ns = MonotonicNs();
    (*puts)->Stop();
    Table table = {kTtlExpiryTitle,
                   {{"gone_after", "s", double(end_ns - due_ns) * 1e-9, Better::kLower}}};
    const int64_t before_ns = due_ns - absl::ToInt64Nanoseconds(options_.duration);
    AddPuts("before_", (*puts)->Between(before_ns, due_ns), &table.metrics);
    AddPuts("expiring_", (*puts)->Between(due_ns, end_ns), &table.metrics);
    turn.tables.push_back(std::move(table));
    if (std::string text = (*puts)->Complaint(); !text.empty()) turn.notes.push_back(text);
    return absl::OkStatus();
  }

 private:
  etcdserverpb::PutRequest PutOf(uint64_t key) const {
    etcdserverpb::PutRequest put;
    shape_.WriteKey(key, put.mutable_key());
    put.set_value(std::string(shape_.Value(key, 0)));
    return put;
  }

  const Options& options_;
  const std::atomic<bool>& cancelled_;
  const uint64_t keys_;
  const DataShape shape_;
  Servers servers_;
  std::unique_ptr<RawChannels> channels_;
};

// Each measurement has a new cluster. On a shared one, a compaction would be charged to whichever
// measurement it coincided with.
absl::Status MeasureTtlCost(const Options& options, const std::atomic<bool>& cancelled,
                            Turn& turn) {
  std::array<double, 2> us = {};
  for (const bool with_ttl : {false, true, true, false}) {
    TtlCluster cluster(options, cancelled);
    if (absl::Status status = cluster.Open(); !status.ok()) return status;
    const absl::StatusOr<double> seconds = cluster.CostOfPuts(with_ttl ? 3600 : 0);
    if (!seconds.ok()) return seconds.status();
    us[with_ttl ? 1 : 0] += *seconds * 1e6 / 2;
  }
  turn.tables.push_back({kTtlCostTitle,
                         {{"plain_cpu", "us", us[0], Better::kLower},
                          {"ttl_cpu", "us", us[1], Better::kLower},
                          {"ratio", "x", us[0] > 0 ? us[1] / us[0] : 0, Better::kLower}}});
  return absl::OkStatus();
}

absl::Status MeasureExpiringKeys(const Options& options, const std::atomic<bool>& cancelled,
                                 Turn& turn) {
  auto cluster = std::make_unique<TtlCluster>(options, cancelled);
  if (absl::Status status = cluster->Open(); !status.ok()) return status;
  turn.version = cluster->version();
  Progress(Side::kHoldfast, "loading keys that do not expire");
  const absl::Time start = absl::Now();
  const absl::StatusOr<Memory> plain = cluster->Load(0);
  if (!plain.ok()) return plain.status();
  const absl::Duration load_time = absl::Now() - start;

  cluster = std::make_unique<TtlCluster>(options, cancelled);
  if (absl::Status status = cluster->Open(); !status.ok()) return status;
  Progress(Side::kHoldfast, "loading keys that expire");
  const int64_t expires = absl::ToUnixSeconds(absl::Now() + load_time * 1.5 + options.warmup +
                                              options.duration + options.lease.expire_ttl);
  const absl::StatusOr<Memory> expiring = cluster->Load(expires);
  if (!expiring.ok()) return expiring.status();
  Table memory = {.title = kTtlMemoryTitle, .metrics = {}};
  AddMemory("plain_", *plain, &memory.metrics);
  AddMemory("expiring_", *expiring, &memory.metrics);
  memory.metrics.push_back({"ratio", "x", expiring->rss_mib / plain->rss_mib, Better::kLower});
  turn.tables.push_back(std::move(memory));
  return cluster->MeasureExpiry(absl::FromUnixSeconds(expires), turn);
}

}  // namespace

absl::StatusOr<BenchReport> ExpiringKeysBench(const Options& options,
                                              const std::atomic<bool>& cancelled) {
  const auto run_once = [&](Side, uint32_t) -> absl::StatusOr<Turn> {
    Turn turn;
    absl::Status status = MeasureTtlCost(options, cancelled, turn);
    if (status.ok()) status = MeasureExpiringKeys(options, cancelled, turn);
    if (absl::IsCancelled(status)) return status;
    if (!status.ok()) turn.wrong.emplace_back(base::Message(status));
    return turn;
  };
  const auto at_most = [](const char* table, const char* metric, double bound) {
    return SuiteGoal{.table = table, .metric = metric, .bound = bound, .at_least = false};
  };
  return SideBySide(
      options, fmt::format("{} keys; other puts: {}", options.lease.ttl_keys, LoopName(options)),
      run_once,
      {at_most(kTtlCostTitle, "ratio", 1.2), at_most(kTtlMemoryTitle, "ratio", 1.1),
       at_most(kTtlExpiryTitle, "gone_after", 300), at_most(kTtlExpiryTitle, "expiring_max", 50)});
}

}  // namespace holdfast::bench
