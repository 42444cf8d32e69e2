// The parts of `holdfast-bench scale` that back up, rebuild, check and restore a loaded cluster.
#include <sys/wait.h>

#include <algorithm>
#include <csignal>
#include <filesystem>
#include <set>

#include <fmt/format.h>

#include "absl/strings/str_join.h"
#include "absl/time/clock.h"
#include "base/prefix_end.h"
#include "base/strings.h"
#include "bench/cluster/connect.h"
#include "bench/cluster/endpoint.h"
#include "bench/cluster/server_process.h"
#include "bench/harness/auth_calls.h"
#include "bench/harness/file_tree.h"
#include "bench/harness/metrics_page.h"
#include "bench/harness/phase.h"
#include "bench/harness/put_load.h"
#include "bench/suites/scale.h"
#include "etcd/rpc.pb.h"

namespace holdfast::bench {
namespace {

constexpr double kRebuildPutRate = 1000;
constexpr absl::Duration kRecoveryPoll = absl::Milliseconds(200);
constexpr absl::Duration kHashTimeout = absl::Minutes(10);

class RecoveryBench {
 public:
  RecoveryBench(const Options& options, Side side, const Servers& servers, absl::Duration limit,
                const std::atomic<bool>& cancelled, Table* table)
      : options_(options),
        side_(side),
        servers_(servers),
        give_up_at_(absl::Nanoseconds(MonotonicNs()) + limit),
        cancelled_(cancelled),
        table_(*table) {}

  absl::Status Run() {
    absl::Status status;
    const auto wants = [&](const char* part) {
      return status.ok() && std::ranges::count(options_.scale.parts, part) > 0;
    };
    if (wants("backup") || wants("restore")) status = Backup();
    if (wants("rebuild")) status = Rebuild();
    if (wants("restore")) status = Restore();
    if (wants("check") && side_ != Side::kBefore) status = Check();
    return status;
  }

 private:
  TimedPhase Begin(const char* name) const {
    return {side_, fmt::format("{}: {}", table_.title, name),
            give_up_at_ - absl::Nanoseconds(MonotonicNs()), cancelled_};
  }
  void AddTime(const std::string& name, const TimedPhase& phase) {
    const double seconds = phase.seconds();
    Progress(side_, fmt::format("{}: the {} took {:.1f} s", table_.title, name, seconds));
    table_.metrics.push_back({name, "s", seconds, Better::kLower});
    table_.metrics.push_back({name + "_per_key", "us",
                              seconds * 1e6 / static_cast<double>(options_.load), Better::kLower});
  }

  // `state` returns what is still missing, or an empty string.
  absl::Status Await(TimedPhase& phase, const std::function<std::string()>& state) {
    for (std::string missing; !(missing = state()).empty(); absl::SleepFor(kRecoveryPoll)) {
      if (absl::Status status = phase.Continue(missing); !status.ok()) return status;
      for (int i = 0; i < cluster_.size(); ++i) {
        if (!cluster_.Running(i))
          return absl::UnavailableError("a member has exited; its log ends:\n" +
                                        cluster_.LogTail(i));
      }
    }
    return absl::OkStatus();
  }

  absl::Status RunCtl(TimedPhase& phase, std::vector<std::string> args) {
    const bool is_old = side_ == Side::kBefore && !options_.scale.before_ctl.empty();
    const std::string& program = is_old ? options_.scale.before_ctl : options_.holdfastctl;
    const std::string log = PathInClusterDir(servers_, "holdfastctl.log");
    const auto pid = StartServer(program, std::move(args), log);
    if (!pid.ok()) return pid.status();
    absl::Status status;
    while (status.ok() && !WaitForExit(*pid, kRecoveryPoll))
      status = phase.Continue("holdfastctl is running");
    if (!status.ok()) kill(*pid, SIGKILL);
    int end = 0;
    TEMP_FAILURE_RETRY(waitpid(*pid, &end, 0));
    if (end != 0) status.Update(absl::InternalError(program + " has failed: " + LastLineOf(log)));
    return status;
  }

  absl::Status Backup() {
    std::vector<std::string> args = TlsFlagsOf(cluster_.endpoint(0));
    args.insert(args.end(), {"--endpoints", cluster_.endpoint(0), "snapshot", "save", backup_});
    TimedPhase phase = Begin("backup");
    if (absl::Status status = RunCtl(phase, args); !status.ok()) return status;
    std::error_code error;
    const auto bytes = static_cast<double>(std::filesystem::file_size(backup_, error));
    if (error) return absl::InternalError("holdfastctl has written no backup");
    table_.metrics.push_back(
        {"backup_rate", "MB/s", bytes * 1e-6 / phase.seconds(), Better::kHigher});
    AddTime("backup", phase);
    return absl::OkStatus();
  }

  bool ServesAllKeys(const std::string& endpoint) const {
    etcdserverpb::RangeRequest request;
    request.set_key(options_.key_prefix);
    request.set_range_end(base::PrefixEnd(options_.key_prefix));
    request.set_count_only(true);
    etcdserverpb::RangeResponse response;
    return UserCalls(endpoint, "", options_.timeout)
               .Call(kKvRangeMethod, request, &response)
               .ok() &&
           std::cmp_equal(response.count(), options_.load);
  }

  std::string DiskState() const {
    return fmt::format("the members have {} MiB on disk", cluster_.DiskBytes() >> 20);
  }

  absl::Status CompareHashes() {
    TimedPhase phase = Begin("comparing the members' hashes");
    absl::Status status = AwaitApplied(servers_.endpoints, options_.key_prefix);
    std::set<uint32_t> hashes;
    etcdserverpb::HashKVRequest request;
    for (const std::string& endpoint : servers_.endpoints) {
      etcdserverpb::HashKVResponse response;
      status.Update(phase.Continue("asking " + endpoint));
      if (status.ok())
        status = UserCalls(endpoint, "", kHashTimeout)
                     .Call("/etcdserverpb.Maintenance/HashKV", request, &response);
      if (hashes.empty()) request.set_revision(response.header().revision());
      hashes.insert(response.hash());
    }
    if (hashes.size() > 1) status.Update(absl::DataLossError("the members' data differs"));
    if (status.ok()) AddTime("hashing", phase);
    return status;
  }

  absl::Status Rebuild() {
    const absl::StatusOr<int> leader = cluster_.Leader();
    if (!leader.ok()) return leader.status();
    const int member = (*leader + 1) % cluster_.size();
    const auto old = GetEndpointStatus(cluster_.endpoint(member), options_.timeout);
    absl::Status status = old.status();
    if (status.ok()) status = cluster_.Kill(member);
    if (status.ok()) status = cluster_.Wipe(member);
    if (!status.ok()) return status;

    const DataShape shape(options_.key_prefix, options_.key_size, options_.value_size,
                          options_.seed);
    PutLoadOptions load = PutLoadOptionsOf(options_, {cluster_.endpoint(*leader)});
    load.rate = kRebuildPutRate;
    load.key = [keys = options_.load](uint64_t n) { return n * 7919 % keys; };
    const auto puts = PutLoad::Start(shape, load, cancelled_);
    if (!puts.ok()) return puts.status();
    const int64_t begin_ns = MonotonicNs();
    TimedPhase phase = Begin("rebuild");
    const UserCalls calls(cluster_.endpoint(*leader));
    const auto state = [&] {
      etcdserverpb::MemberListResponse list;
      const auto is_pending = [&](const auto& one) {
        return one.islearner() || one.id() == old->member_id;
      };
      const bool is_done =
          calls.Call("/etcdserverpb.Cluster/MemberList", etcdserverpb::MemberListRequest(), &list)
              .ok() &&
          std::ranges::none_of(list.members(), is_pending) &&
          ServesAllKeys(cluster_.endpoint(member));
      return is_done ? "" : DiskState();
    };
    status = cluster_.Restart(member);
    if (status.ok()) status = Await(phase, state);
    if (!status.ok()) return status;
    AddTime("rebuild", phase);
    (*puts)->Stop();
    AddPuts("rebuild_put_", (*puts)->Between(begin_ns, MonotonicNs()), &table_.metrics);
    return CompareHashes();
  }

  absl::Status Restore() {
    absl::Status status;
    std::vector<std::string> peers;
    for (int i = 0; i < cluster_.size(); ++i) {
      status.Update(cluster_.Kill(i));
      status.Update(cluster_.Wipe(i));
      peers.push_back(fmt::format("m{}={}", i, cluster_.peer_url(i)));
    }
    TimedPhase phase = Begin("restore");
    for (int i = 0; status.ok() && i < cluster_.size(); ++i) {
      status = RunCtl(phase, {"snapshot", "restore", backup_, "--replace-source",
                              fmt::format("--name=m{}", i), "--data-dir=" + cluster_.data_dir(i),
                              "--initial-cluster=" + absl::StrJoin(peers, ","),
                              "--initial-advertise-peer-urls=" + cluster_.peer_url(i)});
    }
    for (int i = 0; status.ok() && i < cluster_.size(); ++i) status = cluster_.Restart(i);
    for (const std::string& endpoint : servers_.endpoints) {
      if (status.ok())
        status = Await(phase, [&] { return ServesAllKeys(endpoint) ? "" : DiskState(); });
    }
    if (status.ok()) AddTime("restore", phase);
    return status;
  }

  // A restart begins a new pass, so that none of it has covered a smaller store.
  absl::Status Check() {
    absl::Status status;
    for (int i = 0; i < cluster_.size(); ++i) status.Update(cluster_.Kill(i));
    for (int i = 0; i < cluster_.size(); ++i) status.Update(cluster_.Restart(i));
    if (!status.ok()) return status;
    TimedPhase phase = Begin("divergence check");
    status = Await(phase, [&]() -> std::string {
      absl::SleepFor(absl::Seconds(1));
      double records = 0;
      for (const std::string& endpoint : servers_.endpoints) {
        const std::string page = HttpGet(endpoint, "/metrics", options_.timeout).value_or("");
        if (SumOfMetric(page, "holdfast_divergence_passes_total") > 0) return "";
        records = std::max(records, SumOfMetric(page, "holdfast_divergence_pass_records"));
      }
      return fmt::format("{:.0f} records are checked", records);
    });
    if (!status.ok()) return status;
    AddTime("check", phase);
    table_.metrics.push_back({"check_cpu", "cores",
                              TakeCpuSample(cluster_.Pids()).servers / phase.seconds(),
                              Better::kLower});
    etcdserverpb::AlarmResponse alarms;
    status = UserCalls(cluster_.endpoint(0))
                 .Call("/etcdserverpb.Maintenance/Alarm", etcdserverpb::AlarmRequest(), &alarms);
    return alarms.alarms().empty() ? status
                                   : absl::DataLossError("the cluster has raised an alarm");
  }

  const Options& options_;
  const Side side_;
  const Servers& servers_;
  const absl::Duration give_up_at_;
  const std::atomic<bool>& cancelled_;
  Table& table_;
  LocalCluster& cluster_ = *servers_.cluster;
  const std::string backup_ = PathInClusterDir(servers_, "backup");
};

}  // namespace

absl::Status MeasureRecovery(const Options& options, Side side, const Servers& servers,
                             absl::Duration limit, const std::atomic<bool>& cancelled,
                             Table* table) {
  return RecoveryBench(options, side, servers, limit, cancelled, table).Run();
}

}  // namespace holdfast::bench
