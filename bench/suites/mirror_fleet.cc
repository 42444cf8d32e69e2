// Implements `holdfast-bench mirror --fleet`. docs/reference/bench.md describes the phases.
#include "bench/suites/mirror_fleet.h"

#include <sys/resource.h>

#include <algorithm>
#include <deque>
#include <filesystem>
#include <future>
#include <mutex>

#include <fmt/format.h>

#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "absl/time/clock.h"
#include "base/strings.h"
#include "bench/cluster/connect.h"
#include "bench/cluster/endpoint.h"
#include "bench/harness/auth_calls.h"
#include "bench/harness/fleet.h"
#include "bench/harness/metrics_page.h"
#include "bench/harness/phase.h"
#include "bench/harness/put_load.h"
#include "bench/harness/run_program.h"
#include "bench/harness/session.h"
#include "bench/harness/site_agents.h"
#include "bench/suites/mirror.h"
#include "etcd/rpc.pb.h"
#include "holdfast/client.h"
#include "holdfast/client.pb.h"
#include "holdfast/rollouts.pb.h"

namespace holdfast::bench {
namespace {

constexpr absl::Duration kFleetPhaseLimit = absl::Minutes(2);
constexpr int kManyPrefixes = 32;
// A mirror whose data is older than this is in jeopardy.
constexpr absl::Duration kFleetAgeMax = absl::Seconds(3);

struct FleetCpu : CpuSample {
  double site_agents = 0;  // In seconds.
};

absl::StatusOr<std::unique_ptr<Client>> OpenLibrary(const Servers& servers,
                                                    const std::vector<std::string>& prefixes,
                                                    std::vector<std::string> site_agents = {}) {
  ClientOptions options = {.endpoints = servers.endpoints,
                           .name = kFleetName,
                           .tls = TlsOf(servers.endpoints[0]),
                           .credentials = LoginOf(servers.endpoints[0]).credentials};
  options.site_agents = std::move(site_agents);
  for (const std::string& prefix : prefixes)
    options.prefixes.push_back({prefix, Policy::FailStatic().MemoryOnly()});
  return Client::Open(options);
}

class FleetBench {
 public:
  FleetBench(const Options& options, Side side, const Servers& servers, const FleetPlan& plan,
             const std::atomic<bool>& cancelled)
      : options_(options), side_(side), servers_(servers), plan_(plan), cancelled_(cancelled) {
    shape_.WriteKey(0, &key_);
  }

  absl::Status Run() {
    using Phases = FleetPlan::Phases;
    absl::Status status = Prepare();
    if (status.ok() && plan_.phases == Phases::kStartInOutage) return StartInOutage();
    if (status.ok()) status = Idle();
    if (status.ok()) status = Changes();
    if (!status.ok() || plan_.phases == Phases::kChanges || servers_.cluster == nullptr)
      return status;
    status = plan_.phases == Phases::kOutageAndRollout ? Outage() : List();
    if (status.ok() && !context_.is_etcd) status = Rollout();
    return status;
  }

  const Table& table() const { return table_; }
  // Returns FleetResult::overload, after Run() has returned `status`.
  std::string Overload(const absl::Status& status) const {
    const FleetContext::Counts& counts = context_.counts;
    if (!context_.failure.ok()) return "";  // A wrong response is a fault at any load.
    if (counts.broken > 0) return "connections were lost";
    if (absl::IsDeadlineExceeded(status)) return std::string(base::Message(status));
    // Before the idle phase, the ages include the time that the clients took to connect.
    if (idle_.first.taken_ns == 0 || counts.oldest <= kFleetAgeMax) return "";
    return fmt::format("an age reached {:.1f} s", absl::ToDoubleSeconds(counts.oldest));
  }

 private:
  template <class Number>
  void Add(const char* name, const char* unit, Number value, Better better = Better::kLower) {
    table_.metrics.push_back({name, unit, static_cast<double>(value), better});
  }
  void AddMs(const char* name, const LatencyHistogram& latency, double quantile) {
    Add(name, "ms", static_cast<double>(latency.QuantileNs(quantile)) * 1e-6);
  }
  TimedPhase Begin(const char* name, absl::Duration planned = {}) const {
    return {side_, fmt::format("{}: {}", table_.title, name), planned + kFleetPhaseLimit,
            cancelled_};
  }
  UserCalls NewCalls() const { return UserCalls(servers_.endpoints[0], context_.token); }
  std::vector<pid_t> Pids() const {
    return servers_.cluster != nullptr ? servers_.cluster->Pids() : servers_.pids;
  }
  FleetCpu SampleCpu() const {
    return {TakeCpuSample(Pids()), TakeCpuSample(site_agents_.pids()).servers};
  }
  static double Cores(const FleetCpu& begin, const FleetCpu& end,
                      double FleetCpu::*who = &FleetCpu::servers) {
    return (end.*who - begin.*who) * 1e9 / static_cast<double>(end.taken_ns - begin.taken_ns);
  }
  // Adds the cores that the members and the site agents have used in a phase.
  void AddCores(const std::string& phase, const FleetCpu& begin, const FleetCpu& end) {
    if (!Pids().empty()) Add((phase + "_cpu").c_str(), "cores", Cores(begin, end));
    if (plan_.site_agents > 0)
      Add((phase + "_site_cpu").c_str(), "cores", Cores(begin, end, &FleetCpu::site_agents));
  }
  static double AnonymousMib(const std::vector<pid_t>& pids) {
    double sum = 0;
    for (const pid_t pid : pids) sum += LargestMemory({pid}).anon_mib;
    return sum;
  }
  absl::Status RunFor(absl::Duration time) {
    return fleet_->RunDuring([&] { return SleepFor(time, cancelled_); });
  }

  absl::Status Prepare() {
    context_.token = LoginOf(servers_.endpoints[0]).token;
    context_.prefix = options_.key_prefix;
    context_.keys = options_.mirror.keys;
    context_.is_etcd =
        absl::IsUnimplemented(NewCalls().Call("/holdfast.v1.Mirror/Report", v1::ReportRequest()));
    const auto session = Session::Open(options_, servers_.endpoints, servers_.pids, cancelled_);
    if (!session.ok()) return session.status();
    absl::Status status = (*session)->Load(context_.keys).status();
    if (status.ok()) status = AwaitApplied(servers_.endpoints, key_);
    if (status.ok() && plan_.site_agents > 0) status = StartSiteAgents();
    for (const std::string& name :
         plan_.site_agents > 0 ? site_agents_.endpoints() : (*session)->targets()) {
      const auto endpoint = LightEndpoint::Resolve(name);
      if (!endpoint.ok()) return endpoint.status();
      context_.endpoints.push_back(*endpoint);
    }
    return status;
  }

  AgentProcess::Config AgentSettings() const {
    return {.program = options_.agent.program,
            .endpoints = servers_.endpoints,
            .prefix = context_.prefix};
  }

  absl::Status StartSiteAgents() {
    for (const std::string& endpoint : servers_.endpoints) {
      const auto member = GetEndpointStatus(endpoint, options_.timeout);
      if (!member.ok()) return member.status();
      context_.members.emplace_back(endpoint, member->member_id);
    }
    return site_agents_.Add(plan_.site_agents, AgentSettings(), *servers_.cluster, cancelled_);
  }

  // Returns the site agents that the real client with this number lists.
  std::vector<std::string> SiteOf(size_t number) const {
    const std::vector<std::string>& all = site_agents_.endpoints();
    std::vector<std::string> site(std::min(kAgentsPerSite, all.size()));
    for (size_t i = 0; i < site.size(); ++i) site[i] = all[(number + i) % all.size()];
    return site;
  }

  // Half of them connect before the fleet and half after it, because members deliver in order.
  absl::Status OpenLibraries(size_t count) {
    absl::Status status;
    TimedPhase phase = Begin("opening real libraries");
    while (status.ok() && libraries_.size() < count) {
      auto client = OpenLibrary(servers_, {context_.prefix}, SiteOf(libraries_.size()));
      if (!client.ok()) return client.status();
      (*client)
          ->mirror(context_.prefix)
          ->OnChange([this](const MirrorSnapshot&, const MirrorSnapshot& after) {
            const auto stamp = ReadStamp(after.Find(key_).value_or(EntryView()).value);
            const std::lock_guard lock(library_mutex_);
            if (stamp.has_value()) library_latency_.Record(MonotonicNs() - stamp->due_ns);
          });
      libraries_.push_back(*std::move(client));
      status = phase.Continue(fmt::format("{} are open", libraries_.size()));
    }
    return status;
  }

  // This reads the changed key, as a service must for a rollout to count its trial.
  size_t CountFreshLibraries() const {
    return std::ranges::count_if(libraries_, [this](const auto& client) {
      Mirror& mirror = *client->mirror(context_.prefix);
      const MirrorStatus status = mirror.status();
      return mirror.Get(key_).ok() && status.link == Link::kLive &&
             std::cmp_greater_equal(status.fresh.revision(), revision_) &&
             (context_.is_etcd || status.fresh.Within(kFleetAgeMax));
    });
  }

  absl::Status AwaitFresh(TimedPhase& phase) {
    absl::Status status;
    fleet_->RunUntil([&] {
      const size_t light = fleet_->CountFresh(revision_);
      const size_t real = CountFreshLibraries();
      status = context_.failure;
      if (light == size_ && real == libraries_.size()) return true;
      if (plan_.ends_at_overload && !Overload(status).empty())
        status.Update(absl::ResourceExhaustedError("the fleet is too large"));
      status.Update(
          phase.Continue(fmt::format("{} light clients and {} libraries are fresh", light, real)));
      return !status.ok();
    });
    if (!absl::IsDeadlineExceeded(status) || context_.last_error.ok()) return status;
    return {status.code(), fmt::format("{}; the last error was: {}", base::Message(status),
                                       base::Message(context_.last_error))};
  }

  // Changes the key, so that only clients with a working watch are fresh.
  absl::Status PutKey(TimedPhase& phase) {
    etcdserverpb::PutRequest request;
    request.set_key(key_);
    request.set_value("changed");
    etcdserverpb::PutResponse response;
    for (size_t attempt = 0;; ++attempt) {
      const UserCalls calls(servers_.endpoints[attempt % servers_.endpoints.size()], context_.token,
                            options_.timeout);
      absl::Status status = calls.Call(kKvPutMethod, request, &response);
      revision_ = response.header().revision();
      if (status.ok()) return status;
      status = phase.Continue(std::string(status.message()));
      if (!status.ok()) return status;
      absl::SleepFor(absl::Milliseconds(100));
    }
  }

  absl::Status Idle() {
    absl::Status status = OpenLibraries(options_.mirror.mirrors / 2);
    FleetCpu begin = SampleCpu();
    status.Update(SleepFor(options_.duration / 4, cancelled_));
    const double cores_without = Cores(begin, SampleCpu());
    const double mib_without = AnonymousMib(Pids());
    const double site_mib_without = AnonymousMib(site_agents_.pids());
    TimedPhase phase = Begin("connecting");
    fleet_.emplace(context_, size_);
    if (status.ok()) status = AwaitFresh(phase);
    if (!status.ok()) return status;
    Add("connect", "s", phase.seconds());
    status = fleet_->RunDuring([this] { return OpenLibraries(options_.mirror.mirrors); });
    Progress(side_, table_.title + ": idle");
    status.Update(RunFor(options_.warmup));
    context_.counts = {};
    begin = SampleCpu();
    status.Update(RunFor(options_.duration));
    idle_ = {begin, SampleCpu()};
    AddCores("idle", begin, idle_.second);
    if (!Pids().empty()) {
      Add("no_fleet_cpu", "cores", cores_without);
      Add("idle_cpu_each", "us/s",
          std::max(0.0, Cores(begin, idle_.second) - cores_without) * 1e6 / size_);
      Add("memory_each", "KiB", (AnonymousMib(Pids()) - mib_without) * 1024 / size_);
    }
    if (plan_.site_agents > 0) {
      Add("site_memory_each", "KiB",
          (AnonymousMib(site_agents_.pids()) - site_mib_without) * 1024 / size_);
    }
    return status;
  }

  // Leaves out what the idle fleet costs.
  void AddCpuOfPuts(const FleetCpu& begin, const FleetCpu& end, uint64_t puts) {
    const double idle_phases = static_cast<double>(end.taken_ns - begin.taken_ns) /
                               static_cast<double>(idle_.second.taken_ns - idle_.first.taken_ns);
    const auto each = [&](double FleetCpu::*who) {
      const double seconds =
          end.*who - begin.*who - idle_phases * (idle_.second.*who - idle_.first.*who);
      return std::max(0.0, seconds) * 1e6 / static_cast<double>(puts * size_);
    };
    if (!Pids().empty()) {
      Add("server_cpu_put", "ms", each(&FleetCpu::servers) * size_ / 1000);
      Add("server_cpu_event", "us", each(&FleetCpu::servers));
    }
    if (plan_.site_agents > 0) Add("site_cpu_event", "us", each(&FleetCpu::site_agents));
    Add("bench_cpu_event", "us", each(&FleetCpu::bench), Better::kNeither);
  }

  // A client that has a change before its writer has the acknowledgement counts as 0.
  LatencyHistogram LatencyAfterAcknowledgement(const std::deque<PutLoad::Put>& puts) const {
    LatencyHistogram latency;
    for (const auto& [number, times] : context_.counts.received_ns) {
      if (number >= puts.size() || puts[number].failed || puts[number].done_ns == 0) continue;
      for (const int64_t received_ns : times)
        latency.Record(std::max<int64_t>(0, received_ns - puts[number].done_ns));
    }
    return latency;
  }

  absl::Status Changes() {
    TimedPhase phase = Begin("changes", options_.duration);
    PutLoadOptions load = PutLoadOptionsOf(options_, servers_.endpoints);
    load.rate = options_.mirror.many_rate;
    load.key = [](uint64_t) { return 0; };
    load.stamps = true;
    PutLoad::Summary puts;
    std::deque<PutLoad::Put> each_put;
    const FleetCpu begin = SampleCpu();
    absl::Status status = fleet_->RunDuring([&] {
      const auto writer = PutLoad::Start(shape_, load, cancelled_);
      if (!writer.ok()) return writer.status();
      absl::Status slept = SleepFor(options_.duration, cancelled_);
      (*writer)->Stop();
      puts = (*writer)->Between(0, MonotonicNs());
      each_put = (*writer)->puts();
      slept.Update(SleepFor(absl::Seconds(1), cancelled_));
      return slept.ok() ? PutKey(phase) : slept;
    });
    if (status.ok()) status = AwaitFresh(phase);
    if (!status.ok()) return status;
    const FleetCpu end = SampleCpu();
    const FleetContext::Counts& counts = context_.counts;
    LatencyHistogram everywhere;
    for (const auto& [revision, latency_ns] : counts.slowest_ns) everywhere.Record(latency_ns);
    Add("changes", "", everywhere.count(), Better::kNeither);
    AddMs("p50", counts.latency, 0.5);
    AddMs("p99", counts.latency, 0.99);
    AddMs("after_ack_p99", LatencyAfterAcknowledgement(each_put), 0.99);
    AddMs("arrival_p99", counts.arrival, 0.99);
    AddMs("everywhere_p50", everywhere, 0.5);
    AddMs("everywhere_p99", everywhere, 0.99);
    AddMs("everywhere_max", everywhere, 1);
    {
      const std::lock_guard lock(library_mutex_);
      AddMs("library_p50", library_latency_, 0.5);
      AddMs("library_max", library_latency_, 1);
    }
    Add("disconnects", "", counts.broken);
    if (!context_.is_etcd) Add("largest_age", "s", absl::ToDoubleSeconds(counts.oldest));
    AddCores("changes", begin, end);
    Add("changes_bench_cpu", "cores", Cores(begin, end, &FleetCpu::bench), Better::kNeither);
    if (!Pids().empty()) {
      const double others = OtherCores(begin, end) - Cores(begin, end, &FleetCpu::site_agents);
      Add("others_cpu", "cores", std::max(0.0, others), Better::kNeither);
    }
    if (puts.ok == 0) return absl::UnavailableError("no change was written");
    AddCpuOfPuts(begin, end, puts.ok + 1);
    const uint64_t expected = std::max(puts.ok, everywhere.count()) * size_;
    if (counts.latency.count() == expected) return status;
    return absl::DataLossError(
        fmt::format("{} of {} events arrived", counts.latency.count(), expected));
  }

  absl::Status KillMembers() {
    Progress(side_, table_.title + ": all members are down");
    absl::Status status;
    for (int i = 0; i < servers_.cluster->size(); ++i) status.Update(servers_.cluster->Kill(i));
    return status;
  }

  // A real agent with an empty disk starts together with the light clients.
  absl::Status StartInOutage() {
    absl::Status status = KillMembers();
    status.Update(SleepFor(options_.warmup, cancelled_));
    if (!status.ok()) return status;
    context_.starts_in_outage = true;
    TimedPhase phase = Begin("starting");
    fleet_.emplace(context_, size_);
    double agent_seconds = 0;
    std::future<absl::Status> agent = std::async(std::launch::async, [&] {
      AgentProcess::Config settings = AgentSettings();
      settings.site_agents = SiteOf(0);
      const auto started = AgentProcess::Start(settings, *servers_.cluster, cancelled_);
      agent_seconds = phase.seconds();
      return started.status();
    });
    status = AwaitFresh(phase);
    const double fleet_seconds = phase.seconds();
    status.Update(fleet_->RunDuring([&] { return agent.get(); }));
    if (!status.ok()) return status;
    Add("machines", "", size_, Better::kNeither);
    Add("ready", "s", std::max(fleet_seconds, agent_seconds));
    Add("agent_ready", "s", agent_seconds);
    Add("full_syncs", "", context_.counts.full_syncs, Better::kNeither);
    Add("disconnects", "", context_.counts.broken);
    return status;
  }

  // Returns how many of the fleet's clients, light or real, `holdfastctl clients` shows.
  absl::StatusOr<size_t> CountListed() const {
    std::vector<std::string> command = {options_.holdfastctl, "clients",
                                        "--endpoints=" + absl::StrJoin(servers_.endpoints, ",")};
    command.append_range(TlsFlagsOf(servers_.endpoints[0]));
    const auto printed = RunProgram(
        std::move(command),
        std::filesystem::path(servers_.cluster->log_file(0)).replace_filename("clients.out"));
    if (!printed.ok()) return printed.status();
    const std::vector<std::string> lines = absl::StrSplit(*printed, '\n');
    const std::string name = fmt::format(", {}, ", kFleetName);
    return static_cast<size_t>(
        std::ranges::count_if(lines, [&](const std::string& line) { return line.contains(name); }));
  }

  absl::Status List() {
    TimedPhase phase = Begin("listing the clients");
    return fleet_->RunDuring([&]() -> absl::Status {
      for (;; absl::SleepFor(absl::Milliseconds(500))) {
        const absl::StatusOr<size_t> listed = CountListed();
        if (!listed.ok()) return listed.status();
        if (*listed >= size_ + libraries_.size()) {
          Add("listed", "", *listed, Better::kNeither);
          return absl::OkStatus();
        }
        absl::Status status = phase.Continue(fmt::format("{} are listed", *listed));
        if (!status.ok()) return status;
      }
    });
  }

  absl::Status Outage() {
    LocalCluster& cluster = *servers_.cluster;
    absl::Status status = KillMembers();
    status.Update(RunFor(options_.duration / 2));
    context_.counts = {};
    TimedPhase phase = Begin("returning");
    for (int i = 0; i < cluster.size(); ++i) status.Update(cluster.Restart(i));
    if (status.ok()) status = fleet_->RunDuring([&] { return PutKey(phase); });
    if (status.ok()) status = AwaitFresh(phase);
    if (!status.ok()) return status;
    Add("return", "s", phase.seconds());
    Add("return_full_syncs", "", context_.counts.full_syncs);
    Add("return_disconnects", "", context_.counts.broken);
    return fleet_->RunDuring([&] {
      double leaders = 0;
      for (const std::string& endpoint : servers_.endpoints) {
        const auto page = HttpGet(endpoint, "/metrics", options_.timeout);
        if (!page.ok()) return page.status();
        leaders = std::max(leaders, SumOfMetric(*page, "etcd_server_leader_changes_seen_total"));
      }
      Add("later_elections", "", leaders - 1);
      return absl::OkStatus();
    });
  }

  // Stages the prefix, proposes a change, and follows the rollout to its end.
  absl::Status RollOut(TimedPhase& phase) {
    const UserCalls calls = NewCalls();
    v1::SetRuleRequest staging;
    v1::Rule& rule = *staging.mutable_rule();
    rule.set_prefix(context_.prefix);
    rule.set_staged(true);
    rule.set_steps("1%, 10%");
    rule.set_step_ms(std::max<int64_t>(absl::ToInt64Milliseconds(options_.duration / 2), 1000));
    rule.set_watch_ms(rule.step_ms());
    v1::ProposeRequest proposal;
    proposal.add_changes()->set_key(key_);
    proposal.mutable_changes(0)->set_value("rolled out");
    absl::Status status = calls.Call("/holdfast.v1.Rollouts/SetRule", staging);
    if (status.ok()) status = calls.Call("/holdfast.v1.Rollouts/Propose", proposal);
    for (int64_t counted = 0; status.ok(); absl::SleepFor(absl::Milliseconds(500))) {
      CountFreshLibraries();
      v1::RolloutStatusRequest request;
      request.set_past(1);
      v1::RolloutStatusResponse response;
      status = calls.Call("/holdfast.v1.Rollouts/Status", request, &response);
      if (!status.ok()) break;
      if (response.prefixes().empty() || response.prefixes(0).rollouts().empty())
        return absl::InternalError("the cluster does not list the rollout");
      const v1::Rollout& rollout = response.prefixes(0).rollouts(0);
      const v1::RolloutProgress& progress = response.prefixes(0).progress();
      counted = std::max(counted, progress.mirrors());
      if (rollout.state() > v1::Rollout::COMMITTED)
        return absl::InternalError("the rollout has failed: " + rollout.outcome());
      if (rollout.state() == v1::Rollout::COMMITTED) {
        revision_ = rollout.committed_revision();
        Add("rollout_mirrors", "", counted, Better::kNeither);
        break;
      }
      status = phase.Continue(rollout.state() == v1::Rollout::WATCHING
                                  ? "watching the committed change"
                                  : fmt::format("{} of {} mirrors try the change",
                                                progress.serving(), progress.mirrors()));
    }
    return status;
  }

  absl::Status Rollout() {
    TimedPhase phase = Begin("rollout", 2 * options_.duration);
    const FleetCpu begin = SampleCpu();
    absl::Status status = fleet_->RunDuring([&] { return RollOut(phase); });
    if (status.ok()) status = AwaitFresh(phase);
    if (!status.ok()) return status;
    Add("rollout_trials", "", context_.counts.trials, Better::kNeither);
    Add("rollout", "s", phase.seconds());
    AddCores("rollout", begin, SampleCpu());
    return status;
  }

  const Options& options_;
  const Side side_;
  const Servers& servers_;
  const FleetPlan plan_;
  const uint32_t size_ = plan_.size;
  const std::atomic<bool>& cancelled_;
  const DataShape shape_{options_.key_prefix, options_.key_size, options_.value_size,
                         options_.seed};
  Table table_{plan_.title, {}};
  SiteAgents site_agents_;
  std::string key_;       // The one key that changes.
  int64_t revision_ = 0;  // Of its last change.
  std::mutex library_mutex_;
  LatencyHistogram library_latency_;
  std::vector<std::unique_ptr<Client>> libraries_;
  std::pair<FleetCpu, FleetCpu> idle_;  // From the beginning and the end of the idle phase.
  FleetContext context_;
  std::optional<Fleet> fleet_;
};

// Measures one library while nothing else runs in this process. Its prefixes are empty.
absl::Status MeasureIdleLibrary(const Options& options, Side side,
                                const std::atomic<bool>& cancelled, Turn& turn) {
  const auto servers = OpenServers(options, side, cancelled);
  if (!servers.ok()) return servers.status();
  for (const int count : {1, kManyPrefixes}) {
    Table table{fmt::format("idle library, {} {}", count, count == 1 ? "prefix" : "prefixes"), {}};
    Progress(side, table.title);
    std::vector<std::string> prefixes(count);
    for (int i = 0; i < count; ++i) prefixes[i] = fmt::format("{}{}/", options.key_prefix, i);
    const auto client = OpenLibrary(*servers, prefixes);
    if (!client.ok()) return client.status();
    absl::Status status = SleepFor(options.warmup, cancelled);
    // The difference leaves out this thread, which polls for Ctrl-C.
    const auto sample = [] {
      rusage all = {};
      rusage own = {};
      getrusage(RUSAGE_SELF, &all);
      getrusage(RUSAGE_THREAD, &own);
      const auto cpu = [](const rusage& use) {
        return absl::DurationFromTimeval(use.ru_utime) + absl::DurationFromTimeval(use.ru_stime);
      };
      return std::pair(static_cast<double>(all.ru_nvcsw - own.ru_nvcsw), cpu(all) - cpu(own));
    };
    const auto begin = sample();
    status.Update(SleepFor(options.duration, cancelled));
    const auto end = sample();
    if (!status.ok()) return status;
    const double seconds = absl::ToDoubleSeconds(options.duration);
    table.metrics = {
        {"context_switches", "/s", (end.first - begin.first) / seconds, Better::kLower},
        {"cpu", "us/s", absl::ToDoubleMicroseconds(end.second - begin.second) / seconds,
         Better::kLower}};
    turn.tables.push_back(std::move(table));
  }
  return absl::OkStatus();
}

absl::StatusOr<Turn> TakeFleetTurn(const Options& options, Side side,
                                   const std::atomic<bool>& cancelled) {
  Turn turn;
  absl::Status status;
  for (const uint32_t size : options.mirror.fleet) {
    const FleetPlan plan = {FleetTitle(size), size, FleetPlan::Phases::kOutageAndRollout};
    status = AddFleetResult(options, MeasureFleet(options, side, plan, cancelled), turn);
    if (!status.ok()) break;
  }
  if (status.ok() && side == Side::kHoldfast)
    status = MeasureIdleLibrary(options, side, cancelled, turn);
  if (cancelled) return absl::CancelledError("interrupted");
  if (!status.ok()) turn.wrong.emplace_back(status.message());
  return turn;
}

}  // namespace

std::string FleetTitle(uint32_t size) { return fmt::format("fleet of {}", size); }

std::string FleetLoadText(const MirrorOptions& mirror) {
  return fmt::format("light clients and {} libraries that mirror {} keys; {} changes per second",
                     mirror.mirrors, mirror.keys, mirror.many_rate);
}

FleetResult MeasureFleet(const Options& options, Side side, const FleetPlan& plan,
                         const std::atomic<bool>& cancelled) {
  const auto servers = OpenServers(options, side, cancelled);
  if (!servers.ok()) return {servers.status()};
  FleetBench bench(options, side, *servers, plan, cancelled);
  const absl::Status status = bench.Run();
  return {status, bench.table(), servers->version, bench.Overload(status)};
}

absl::Status AddFleetResult(const Options& options, const FleetResult& result, Turn& turn) {
  if (result.table.metrics.empty()) return result.status;
  turn.version = result.version;
  // A table must have the same rows in all runs.
  if (result.status.ok() || options.runs == 1) AddMeasured(result.table, turn);
  return result.status;
}

absl::StatusOr<BenchReport> MirrorFleetBench(const Options& options,
                                             const std::atomic<bool>& cancelled) {
  const MirrorOptions& mirror = options.mirror;
  const uint32_t largest = std::ranges::max(mirror.fleet);
  const absl::Status status =
      AllowConnections(largest + kConnectionsOfLibrary * mirror.mirrors, "--fleet");
  if (!status.ok()) return status;
  if (mirror.site_agents > 0) return MirrorSiteAgentsBench(options, cancelled);
  std::vector<SuiteGoal> goals;
  if (options.local > 0) {
    goals = {{.table = FleetTitle(largest),
              .metric = "p99",
              .bound = 0.5,
              .at_least = false,
              .times_etcd = true},
             {.table = FleetTitle(largest), .metric = "return", .bound = 30, .at_least = false}};
  }
  return SideBySide(
      options, FleetLoadText(mirror),
      [&](Side side, uint32_t) { return TakeFleetTurn(options, side, cancelled); }, goals);
}

}  // namespace holdfast::bench
