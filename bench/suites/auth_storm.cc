// Many clients fail over to the only surviving member. This part measures how many password hashes
// the member computes, and the read latency of an already connected client (the bystander)
// meanwhile.
#include <fmt/format.h>

#include <future>
#include <utility>

#include "base/password.h"
#include "bench/cluster/monotonic.h"
#include "bench/harness/auth_calls.h"
#include "bench/harness/client_storm.h"
#include "bench/harness/metrics_page.h"
#include "bench/suites/auth.h"
#include "etcd/auth.pb.h"

namespace holdfast::bench {
namespace {

constexpr char kBystander[] = "bystander";
constexpr int kStormMember = 0;  // The other members are killed.
constexpr int kTokenMember = 1;
constexpr int64_t kReadPeriodNs = 1'000'000;
// They read in round-robin order, so that a slow read delays no other.
constexpr int64_t kBystanderThreads = 32;
constexpr int64_t kRestartLimitNs = 60'000'000'000;
constexpr absl::Duration kRestartPoll = absl::Milliseconds(20);
constexpr double kStormGoal = 2;

struct StormKind {
  const char* title;
  bool one_account;
  bool has_token;
  bool logs_in;

  bool auth() const { return has_token || logs_in; }
};
// The storm without auth comes first, because the others are compared with it.
constexpr StormKind kStormKinds[] = {
    {"storm, auth off", false, false, false},           {"one account, tokens", true, true, false},
    {"one account, logins", true, false, true},         {"many users, tokens", false, true, false},
    {"many users, token and login", false, true, true}, {"many users, logins", false, false, true},
};

double P99Ms(const LatencyHistogram& latency) { return double(latency.QuantileNs(0.99)) * 1e-6; }

// Makes one thread's scheduled reads until `stop` is set. Each latency is measured from the time at
// which the read was due.
absl::StatusOr<LatencyHistogram> ReadSteadily(const UserCalls& calls, const std::string& key,
                                              int64_t first_ns, const std::atomic<bool>& stop) {
  LatencyHistogram latency;
  int64_t end_ns = INT64_MAX;
  for (int64_t due_ns = first_ns; due_ns < end_ns; due_ns += kBystanderThreads * kReadPeriodNs) {
    SleepUntilNs(due_ns);
    if (absl::Status status = calls.Get(key); !status.ok()) return status;
    latency.Record(MonotonicNs() - due_ns);
    if (stop) end_ns = std::min(end_ns, MonotonicNs());
  }
  return latency;
}

class Storms {
 public:
  explicit Storms(AuthRun& run)
      : run_(run), storm_size_(run.options.auth.crowd), key_(run.options.key_prefix + "config") {}

  absl::Status Prepare() {
    for (const bool auth : {false, true}) {
      auto started = run_.Start();
      if (!started.ok()) return started.status();
      const Servers& servers = (auth ? with_auth_ : without_auth_) = *std::move(started);
      absl::Status status =
          UserCalls(servers.endpoints[0]).Put(key_, std::string(run_.options.value_size, 'x'));
      if (status.ok() && auth) status = AddUsers();
      if (status.ok() && auth) status = GetTokens();
      if (status.ok()) status = AwaitApplied(servers.endpoints, key_);
      if (status.ok()) status = servers.cluster->Stop(kStormMember);
      for (int i = 0; status.ok() && i < servers.cluster->size(); ++i) {
        if (i != kStormMember) status = servers.cluster->Kill(i);
      }
      if (!status.ok()) return status;
    }
    return absl::OkStatus();
  }

  // Restarts the member for each storm, so that it has cached no password or token from the
  // previous one.
  absl::Status Play(const StormKind& kind, uint32_t repetition) {
    LocalCluster& cluster = *(kind.auth() ? with_auth_ : without_auth_).cluster;
    if (absl::Status status = cluster.Restart(kStormMember); !status.ok()) return status;
    const auto bystander = AwaitMember(cluster.endpoint(kStormMember), kind.auth());
    if (!bystander.ok()) return bystander.status();
    const auto metrics = Measure(kind, cluster, *bystander);
    if (!metrics.ok()) return metrics.status();
    run_.Add(repetition, {kind.title, *metrics});
    return cluster.Kill(kStormMember);
  }

 private:
  // The "many users" have the numbers below storm_size_. The "one account" has the next number.
  std::string UserOf(uint64_t client) const { return NumberedUser(std::min(client, storm_size_)); }

  absl::Status AddUsers() {
    Progress(Side::kHoldfast, fmt::format("creating {} users and logging them in", storm_size_));
    absl::Status status = SetUpAuth(with_auth_.endpoints, run_.options.key_prefix, {kBystander});
    for (const auto& plan : {UsersFromHash(0, storm_size_, run_.options.auth.crowd_cost),
                             UsersFromHash(storm_size_, 1, base::kBcryptCostDefault)}) {
      if (status.ok())
        status = plan.ok() ? run_.Call(with_auth_.endpoints, *plan).status() : plan.status();
    }
    CallPlan grants;
    grants.method = kUserGrantRoleMethod;
    grants.calls = storm_size_ + 1;
    grants.request = [](uint64_t n) {
      etcdserverpb::AuthUserGrantRoleRequest request;
      request.set_user(NumberedUser(n));
      request.set_role(kBenchRole);
      return Pack(request);
    };
    return status.ok() ? run_.Call(with_auth_.endpoints, grants).status() : status;
  }

  absl::Status GetTokens() {
    tokens_.resize(2 * storm_size_);
    CallPlan logins;
    logins.method = kAuthenticateMethod;
    logins.calls = tokens_.size();
    logins.request = [this](uint64_t n) {
      etcdserverpb::AuthenticateRequest request;
      request.set_name(UserOf(n));
      request.set_password(kBenchPassword);
      return Pack(request);
    };
    logins.reply = [this](uint64_t n, int64_t, int64_t, const grpc::ByteBuffer& bytes) {
      etcdserverpb::AuthenticateResponse response;
      if (!Unpack(bytes, &response)) return absl::InternalError("cannot parse a login response");
      tokens_[n] = response.token();
      return absl::OkStatus();
    };
    return run_.Call({with_auth_.endpoints[kTokenMember]}, logins).status();
  }

  absl::StatusOr<UserCalls> AwaitMember(const std::string& endpoint, bool auth) const {
    const int64_t until_ns = MonotonicNs() + kRestartLimitNs;
    while (true) {
      UserCalls calls(endpoint);
      absl::Status status = auth ? calls.LogIn(kBystander) : absl::OkStatus();
      if (status.ok()) status = calls.Get(key_);
      if (status.ok()) return calls;
      if (MonotonicNs() < until_ns) status = SleepFor(kRestartPoll, run_.cancelled);
      if (!status.ok()) return status;
    }
  }

  StormPlan PlanOf(const StormKind& kind, int port) const {
    StormPlan plan = {.port = port, .clients = {}, .key = key_, .spread = run_.options.auth.spread};
    const uint64_t first = kind.one_account ? storm_size_ : 0;
    for (uint64_t n = first; n < first + storm_size_; ++n) {
      plan.clients.push_back({kind.logs_in ? UserOf(n) : "", kind.has_token ? tokens_[n] : ""});
    }
    return plan;
  }

  absl::StatusOr<double> Hashes(const LocalCluster& cluster) const {
    const auto page = HttpGet(cluster.endpoint(kStormMember), "/metrics", run_.options.timeout);
    if (!page.ok()) return page.status();
    return SumOfMetric(*page, "holdfast_auth_hashes_total");
  }

  // Measures the bystander's reads while `meanwhile` runs. It can end the reads early by setting
  // `stop`.
  absl::StatusOr<LatencyHistogram> ReadsDuring(
      const UserCalls& bystander,
      const std::function<absl::Status(std::atomic<bool>& stop)>& meanwhile) const {
    std::atomic<bool> stop = false;
    std::vector<std::future<absl::StatusOr<LatencyHistogram>>> readers(kBystanderThreads);
    int64_t first_ns = MonotonicNs();
    for (auto& reader : readers) {
      first_ns += kReadPeriodNs;
      reader = std::async(std::launch::async,
                          [&, first_ns] { return ReadSteadily(bystander, key_, first_ns, stop); });
    }
    const absl::Status status = meanwhile(stop);
    stop = true;
    if (!status.ok()) return status;
    LatencyHistogram all;
    for (auto& reader : readers) {
      const auto latency = reader.get();
      if (!latency.ok()) return latency.status();
      all.Merge(*latency);
    }
    return all;
  }

  absl::StatusOr<std::vector<Metric>> Measure(const StormKind& kind, const LocalCluster& cluster,
                                              const UserCalls& bystander) {
    const StormPlan plan = PlanOf(kind, cluster.client_port(kStormMember));
    const auto hashes_before = Hashes(cluster);
    if (!hashes_before.ok()) return hashes_before.status();
    const auto calm =
        ReadsDuring(bystander, [&](auto&) { return SleepFor(plan.spread, run_.cancelled); });
    if (!calm.ok()) return calm.status();
    const CpuSample begin = TakeCpuSample(cluster.Pids());
    absl::StatusOr<LatencyHistogram> waits;
    const auto during = ReadsDuring(bystander, [&](std::atomic<bool>& stop) {
      waits = RunClientStorm(plan, stop, run_.cancelled);
      return waits.status();
    });
    if (!during.ok()) return during.status();
    const CpuSample end = TakeCpuSample(cluster.Pids());
    run_.NoteDisturbance(kind.title, begin, cluster.Pids());
    const auto hashes = Hashes(cluster);
    if (!hashes.ok()) return hashes.status();
    const double p99_ms = P99Ms(*during);
    if (!kind.auth()) p99_off_ms_ = p99_ms;
    Progress(Side::kHoldfast, fmt::format("{}: p99 {:.2f} ms", kind.title, p99_ms));
    return std::vector<Metric>{
        {"hashes", "", *hashes - *hashes_before},
        {"longest_wait", "ms", double(waits->max_ns()) * 1e-6},
        {"server_cpu_each", "us", (end.servers - begin.servers) * 1e6 / double(storm_size_)},
        {"p99_without", "ms", P99Ms(*calm)},
        {"p99_beside", "ms", p99_ms},
        {"p99_to_without", "x", p99_ms / P99Ms(*calm)},
        {"p99_to_auth_off", "x", p99_ms / p99_off_ms_}};
  }

  AuthRun& run_;
  const uint64_t storm_size_;
  const std::string key_;
  Servers without_auth_, with_auth_;
  std::vector<std::string> tokens_;  // Indexed by client, as in UserOf().
  double p99_off_ms_ = 0;            // From the current run.
};

}  // namespace

absl::Status MeasureLoginStorms(AuthRun& run) {
  const AuthOptions& auth = run.options.auth;
  run.loads.push_back(fmt::format(
      "{} storms each of {} clients in {}, bcrypt cost {} (one account) and {} (many users)",
      auth.storms, auth.crowd, absl::FormatDuration(auth.spread), base::kBcryptCostDefault,
      auth.crowd_cost));
  for (const StormKind& kind : kStormKinds) {
    if (!kind.one_account) continue;
    for (const char* const metric : {"p99_to_without", "p99_to_auth_off"}) {
      run.goals.push_back({.table = kind.title,
                           .metric = metric,
                           .bound = kStormGoal,
                           .at_least = false,
                           .turns = auth.storms});
    }
  }
  Storms storms(run);
  absl::Status status = storms.Prepare();
  for (uint32_t repetition = 0; repetition < auth.storms; ++repetition) {
    for (const StormKind& kind : kStormKinds) {
      if (status.ok()) status = storms.Play(kind, repetition);
    }
  }
  return status;
}

}  // namespace holdfast::bench
