// What of a command line cannot be meant: everything but what the parser sees by itself.
#include <algorithm>
#include <string_view>

#include <fmt/format.h>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "base/strings.h"
#include "bench/cluster/endpoint.h"
#include "bench/cluster/local_cluster.h"
#include "bench/harness/options.h"
#include "bench/harness/side_by_side.h"
#include "bench/load/operation.h"

namespace holdfast::bench {

bool IsPlainLoad(Command command) {
  return command == Command::kPut || command == Command::kGet || command == Command::kMixed ||
         command == Command::kRun;
}

bool IsSuite(Command command) {
  return command == Command::kWatch || command == Command::kScale ||
         command == Command::kCompaction || command == Command::kLease ||
         command == Command::kMirror || command == Command::kWritePath || UsesGoLoad(command);
}

bool UsesGoLoad(Command command) {
  return command == Command::kGoClient || command == Command::kTls || command == Command::kIdle;
}

bool IsDrill(Command command) {
  return command == Command::kFailover || command == Command::kCatchup ||
         command == Command::kMembers;
}

// Before the flags are read: what they leave alone.
namespace {

absl::Status OutOfRange(std::string_view flag, std::string_view range) {
  return absl::InvalidArgumentError(fmt::format("{} must be {}", flag, range));
}

absl::Status ValidateTargets(const Options& o) {
  const bool both = o.command == Command::kCompare || o.command == Command::kModel ||
                    o.command == Command::kStages || o.command == Command::kDrill ||
                    IsDrill(o.command) || IsSuite(o.command);
  const int given = (o.endpoints.empty() ? 0 : 1) + (o.local != 0) + (o.local_etcd != 0);
  if (IsSuite(o.command) && !o.endpoints.empty() && given > 1) {
    return absl::InvalidArgumentError(
        "--endpoints cannot be combined with --local or --local-etcd");
  }
  if (!both && given != 1) {
    return absl::InvalidArgumentError(
        "exactly one of --endpoints, --local and --local-etcd is needed");
  }
  for (const auto& [flag, members] :
       {std::pair{"--local", o.local}, std::pair{"--local-etcd", o.local_etcd}}) {
    if (members < 0 || members > kMaxLocalMembers) {
      return OutOfRange(flag, fmt::format("1 to {}", kMaxLocalMembers));
    }
  }
  if (!o.pids.empty() && o.endpoints.empty()) {
    return absl::InvalidArgumentError(
        "--pids needs --endpoints; local servers are measured automatically");
  }
  return absl::OkStatus();
}

absl::Status ValidateRoundTrips(const Options& o) {
  if (o.compare.round_trips_ms.empty()) return absl::OkStatus();
  if (o.local != 3 || o.local_etcd != 3) {
    return absl::InvalidArgumentError(
        "--rtt places one member at each of three sites, so --local and --local-etcd must be 3");
  }
  if (o.goals || o.rate > 0 || o.leader_only) {
    return absl::InvalidArgumentError(
        "--rtt cannot be combined with --goals, --rate or --targets leader");
  }
  return absl::OkStatus();
}

absl::Status ValidateEndpoints(const Options& o) {
  if (o.cert_file.empty() != o.key_file.empty()) {
    return absl::InvalidArgumentError("--cert and --key must be given together");
  }
  const bool files = !o.ca_file.empty() || !o.cert_file.empty() || o.insecure_skip_verify;
  if (o.endpoints.empty() ? files : o.tls) {
    return absl::InvalidArgumentError(
        "--cacert, --cert and --key need --endpoints; --tls is for local servers");
  }
  if (o.endpoints.empty()) return absl::OkStatus();
  if (o.peer_tls) {
    return absl::InvalidArgumentError(
        "--peer-tls is for local servers and cannot be combined with --endpoints");
  }
  const auto endpoints = ParseEndpoints(o.endpoints, files);
  if (endpoints.ok() && files && !endpoints->front().starts_with("https://")) {
    return absl::InvalidArgumentError(
        "http:// does not use TLS: write https://, or leave out --cacert, --cert and --key");
  }
  return endpoints.status();
}

absl::Status ValidateLogin(const Options& o) {
  if (o.user.empty() != (o.password_file.empty() && o.password.empty())) {
    return absl::InvalidArgumentError(
        "--user NAME and --password-file FILE must be given together");
  }
  if (!o.user.empty() && !o.token_file.empty()) {
    return absl::InvalidArgumentError("--user cannot be combined with --token-file");
  }
  if (o.endpoints.empty() && !(o.user.empty() && o.token_file.empty())) {
    return absl::InvalidArgumentError(
        "--user and --token-file need --endpoints; `holdfast-bench auth` starts local servers with "
        "auth");
  }
  return absl::OkStatus();
}

absl::Status ValidateLoad(const Options& o) {
  if (o.connections > kMaxConnections) {
    return OutOfRange("--connections", fmt::format("at most {}", kMaxConnections));
  }
  if (o.clients < 1 || o.clients > kMaxClients) {
    return OutOfRange("--clients", fmt::format("1 to {}", kMaxClients));
  }
  if (o.threads < 1 || o.threads > kMaxThreads) {
    return OutOfRange("--threads", fmt::format("1 to {}", kMaxThreads));
  }
  if (o.total > 0 && o.duration != absl::ZeroDuration()) {
    return absl::InvalidArgumentError("--total cannot be combined with --duration");
  }
  if (!(o.rate >= 0 && o.rate <= kMaxRate)) {
    return OutOfRange("--rate", fmt::format("at most {:.0f}", kMaxRate));
  }
  if (o.poisson && o.rate == 0) return absl::InvalidArgumentError("--poisson needs --rate");
  if (o.runs < 1 || o.runs > kMaxRuns)
    return OutOfRange("--runs", fmt::format("1 to {}", kMaxRuns));
  return absl::OkStatus();
}

absl::Status ValidateData(const Options& o) {
  if (o.key_space < 1 || o.key_space > kMaxKeySpace) {
    return OutOfRange("--key-space", fmt::format("1 to {}", kMaxKeySpace));
  }
  if (o.clean_up && o.key_prefix.empty())
    return absl::InvalidArgumentError("--clean-up needs a --key-prefix that is not empty");
  if (o.load > o.key_space) return OutOfRange("--load", "at most --key-space");
  if (o.key_size > kMaxKeySize)
    return OutOfRange("--key-size", fmt::format("at most {}", kMaxKeySize));
  const size_t needed = o.key_prefix.size() + DataShape::DigitsFor(o.key_space);
  if (o.key_size < needed) {
    return OutOfRange("--key-size",
                      fmt::format("at least {} for this prefix and key space", needed));
  }
  if (o.value_size > kMaxValueSize) {
    return OutOfRange("--value-size", fmt::format("at most {}", kMaxValueSize));
  }
  if (!(o.read_ratio >= 0 && o.read_ratio <= 1)) return OutOfRange("--read-ratio", "0 to 1");
  if (o.txn_ops < 1 || o.txn_ops > kMaxTxnOps) {
    return OutOfRange("--txn-ops", fmt::format("1 to {}", kMaxTxnOps));
  }
  return absl::OkStatus();
}

absl::Status ValidateWorkloads(const Options& o) {
  const bool inserts = std::ranges::any_of(
      o.workloads, [](const Workload& workload) { return workload.insert > 0; });
  const size_t needed = o.key_prefix.size() + DataShape::DigitsFor(o.key_space + kMaxInserts);
  if (inserts && o.key_size < needed) {
    return OutOfRange("--key-size", fmt::format("at least {} when keys are inserted", needed));
  }
  for (const Workload& workload : o.workloads) {
    if (workload.read != ReadLevel::kMirror) continue;
    if (o.rate > 0) {
      return absl::InvalidArgumentError(
          "--rate does not apply to get-mirror, which sends no requests");
    }
    if (o.command != Command::kCompare && o.api != Api::kNative) {
      return absl::InvalidArgumentError("get-mirror needs --api native");
    }
  }
  if (o.exactly_once && o.api != Api::kNative) {
    return absl::InvalidArgumentError("--exactly-once needs --api native");
  }
  if (o.native_clients < 1 || o.native_clients > kMaxNativeClients) {
    return OutOfRange("--native-clients", fmt::format("1 to {}", kMaxNativeClients));
  }
  if (o.command != Command::kCompare) return absl::OkStatus();
  const CompareOptions& compare = o.compare;
  if (absl::Status status = ValidateRoundTrips(o); !status.ok()) return status;
  if (compare.goals && o.rate > 0) {
    return absl::InvalidArgumentError(
        "--rate needs --workloads without --goals: the standard comparison uses closed loops");
  }
  if (compare.targets.empty()) return OutOfRange("--sides", "at least one of native, unary, etcd");
  if (compare.goals && compare.memory_keys > 0 &&
      o.key_size < o.key_prefix.size() + DataShape::DigitsFor(compare.memory_keys)) {
    return OutOfRange("--key-size", "large enough for --memory-keys");
  }
  if (compare.native_callers < 1 || compare.native_callers > kMaxClients) {
    return OutOfRange("--native-callers", fmt::format("1 to {}", kMaxClients));
  }
  if (compare.memory_keys > kMaxKeySpace) {
    return OutOfRange("--memory-keys", fmt::format("at most {}", kMaxKeySpace));
  }
  for (const uint32_t clients : compare.etcd_clients) {
    if (clients < 1 || clients > kMaxClients) {
      return OutOfRange("--etcd-clients", fmt::format("1 to {} each", kMaxClients));
    }
  }
  return absl::OkStatus();
}

absl::Status ValidateDrill(const Options& o) {
  if (!IsDrill(o.command)) return absl::OkStatus();
  if (o.clients > kMaxDrillClients) {
    return OutOfRange("--clients", fmt::format("at most {} in a drill", kMaxDrillClients));
  }
  if (o.rounds < 1 || o.rounds > kMaxRounds) {
    return OutOfRange("--rounds", fmt::format("1 to {}", kMaxRounds));
  }
  if (o.command != Command::kMembers && o.local < 3) {
    return OutOfRange("--local",
                      "at least 3: a smaller cluster cannot survive the loss of a member");
  }
  if (o.local_etcd != 0 && o.local_etcd < 3) return OutOfRange("--local-etcd", "at least 3");
  return absl::OkStatus();
}

absl::Status ValidateDrills(const Options& o) {
  if (o.command != Command::kDrill) return absl::OkStatus();
  if (o.drill.out.empty()) return absl::InvalidArgumentError("--out must name a directory");
  if (o.drill.simulated_clients > kMaxSimulatedClients) {
    return OutOfRange("--simulated-clients", fmt::format("at most {}", kMaxSimulatedClients));
  }
  if (o.drill.length > absl::Minutes(10)) return OutOfRange("--duration", "at most 10m");
  if (o.drill.bad_files < 1 || o.drill.bad_files > kBadFiles) {
    return OutOfRange("--bad-files", fmt::format("from 1 to {}", kBadFiles));
  }
  // With fewer, two crashes would be the whole fleet.
  if (o.drill.mirrors < 3 || o.drill.mirrors > kMaxRolloutMirrors) {
    return OutOfRange("--mirrors", fmt::format("from 3 to {}", kMaxRolloutMirrors));
  }
  if (o.drill.step_time != absl::ZeroDuration() &&
      (o.drill.step_time < absl::Seconds(1) || o.drill.step_time > absl::Minutes(10))) {
    return OutOfRange("--step-time", "from 1s to 10m");
  }
  for (const std::string& name : o.drill.names) {
    if (name == "list" && o.drill.names.size() > 1) {
      return absl::InvalidArgumentError("'list' cannot be combined with drill names");
    }
  }
  return absl::OkStatus();
}

absl::Status ValidateWatch(const Options& o) {
  const WatchOptions& w = o.watch;
  if (w.watchers < 1 || w.watchers > kMaxWatchers) {
    return OutOfRange("--watchers", fmt::format("1 to {}", kMaxWatchers));
  }
  if (w.streams < 1 || w.streams > kMaxStreams) {
    return OutOfRange("--streams", fmt::format("1 to {}", kMaxStreams));
  }
  if (w.fan_out < 1 || w.fan_out > w.watchers) {
    return OutOfRange("--fan-out", "1 to --watchers");
  }
  if (!w.whole_prefix && w.watchers % w.streams != 0) {
    return OutOfRange("--watchers", "a multiple of --streams");
  }
  if (!w.whole_prefix && w.watchers % w.fan_out != 0) {
    return OutOfRange("--watchers", "a multiple of --fan-out");
  }
  if (o.value_size < kStampBytes) {
    return OutOfRange("--value-size", fmt::format("at least {} for this command", kStampBytes));
  }
  return absl::OkStatus();
}

absl::Status ValidateScale(const Options& o) {
  for (const uint64_t keys : o.scale.keys) {
    if (keys < 1 || keys > kMaxScaleKeys) {
      return OutOfRange("--keys", fmt::format("1 to {}", kMaxScaleKeys));
    }
  }
  if (o.rate > 0)
    return absl::InvalidArgumentError("--rate does not apply to scale, which uses a closed loop");
  for (const std::string& part : o.scale.parts) {
    if ((part == "rebuild" || part == "check") && o.local < 3)
      return OutOfRange("--local", "at least 3 for the part " + part);
  }
  if (o.scale.range_keys < 1) return OutOfRange("--range-keys", "at least 1");
  if (o.scale.page < 1) return OutOfRange("--page", "at least 1");
  return absl::OkStatus();
}

absl::Status ValidateLease(const Options& o) {
  const LeaseOptions& lease = o.lease;
  for (const auto& [flag, count] :
       {std::pair{"--leases", lease.leases}, std::pair{"--etcd-leases", lease.etcd_leases}}) {
    if (count < 1 || count > kMaxLeases)
      return OutOfRange(flag, fmt::format("1 to {}", kMaxLeases));
  }
  if (!(lease.attach >= 0 && lease.attach <= 1)) return OutOfRange("--attach", "0 to 1");
  if (lease.streams < 1 || lease.streams > kMaxStreams) {
    return OutOfRange("--streams", fmt::format("1 to {}", kMaxStreams));
  }
  if (lease.expire > kMaxLeases) {
    return OutOfRange("--expire", fmt::format("at most {}", kMaxLeases));
  }
  if (lease.revoke > std::min(lease.leases, lease.etcd_leases)) {
    return OutOfRange("--revoke", "at most --leases and --etcd-leases");
  }
  if (lease.ttl_keys > kMaxLeases) {
    return OutOfRange("--ttl-keys", fmt::format("at most {}", kMaxLeases));
  }
  if (lease.ttl_keys > 0 && SidesOf(o) != std::vector{Side::kHoldfast}) {
    return absl::InvalidArgumentError("--ttl-keys needs --local, and no other servers");
  }
  if (lease.expire_ttl < absl::Seconds(1)) return OutOfRange("--expire-ttl", "at least 1s");
  return absl::OkStatus();
}

absl::Status ValidateMirror(const Options& o) {
  const MirrorOptions& m = o.mirror;
  if (m.keys < 1 || m.keys > kMaxMirrorKeys) {
    return OutOfRange("--keys", fmt::format("1 to {}", kMaxMirrorKeys));
  }
  if (m.large_keys > kMaxMirrorKeys) {
    return OutOfRange("--large", fmt::format("at most {}", kMaxMirrorKeys));
  }
  if (m.mirrors < 1 || m.mirrors > kMaxMirrors) {
    return OutOfRange("--mirrors", fmt::format("1 to {}", kMaxMirrors));
  }
  if (!(m.idle_rate > 0 && m.idle_rate <= kMaxRate)) {
    return OutOfRange("--idle-rate", fmt::format("above 0, at most {:.0f}", kMaxRate));
  }
  if (!(m.many_rate > 0 && m.many_rate <= kMaxRate)) {
    return OutOfRange("--many-rate", fmt::format("above 0, at most {:.0f}", kMaxRate));
  }
  for (const uint32_t size : m.fleet) {
    if (size < 1 || size > kMaxFleet || std::ranges::count(m.fleet, size) > 1)
      return OutOfRange("--fleet", fmt::format("distinct numbers from 1 to {}", kMaxFleet));
  }
  if (m.site_agents > 0 && (m.fleet.size() != 1 || SidesOf(o) != std::vector{Side::kHoldfast})) {
    return absl::InvalidArgumentError(
        "--site-agents needs one size in --fleet, and --local without other servers");
  }
  for (const uint64_t keys : m.open_keys) {
    if (keys < 1 || keys > kMaxOpenKeys || std::ranges::count(m.open_keys, keys) > 1)
      return OutOfRange("--open", fmt::format("distinct numbers from 1 to {}", kMaxOpenKeys));
  }
  if (!m.open_keys.empty() && (!o.endpoints.empty() || o.tls)) {
    return absl::InvalidArgumentError("--open needs --local, without --tls");
  }
  if (!m.python.empty() && (!o.endpoints.empty() || o.tls)) {
    return absl::InvalidArgumentError("--python needs --local, without --tls");
  }
  for (const uint64_t keys : m.cache_keys) {
    if (keys < 1 || keys > kMaxMirrorKeys || std::ranges::count(m.cache_keys, keys) > 1) {
      return OutOfRange("--cache-writes",
                        fmt::format("distinct numbers from 1 to {}", kMaxMirrorKeys));
    }
    if (!o.endpoints.empty() || o.tls)
      return absl::InvalidArgumentError("--cache-writes needs --local, without --tls");
  }
  for (const uint32_t workers : m.cache_workers) {
    if (workers < 1 || workers > kMaxCacheWorkers ||
        std::ranges::count(m.cache_workers, workers) > 1) {
      return OutOfRange("--cache-workers",
                        fmt::format("distinct numbers from 1 to {}", kMaxCacheWorkers));
    }
    if (!o.endpoints.empty() || o.tls)
      return absl::InvalidArgumentError("--cache-workers needs --local, without --tls");
  }
  if (m.disk_bytes > uint64_t{1} << 30) return OutOfRange("--disk-bytes", "at most 1G");
  if (o.value_size < kStampBytes) {
    return OutOfRange("--value-size", fmt::format("at least {} for this command", kStampBytes));
  }
  return absl::OkStatus();
}

absl::Status ValidateSuite(const Options& o) {
  if (!IsSuite(o.command)) return absl::OkStatus();
  if (UsesGoLoad(o.command)) {
    if (o.port.idle >= 1 && o.port.idle <= kMaxIdleConnections) return absl::OkStatus();
    return OutOfRange("--idle", fmt::format("1 to {}", kMaxIdleConnections));
  }
  // What they wait for is an event, or the span of time that the puts are compared over.
  if (o.total > 0) return absl::InvalidArgumentError("--total does not apply to this command");
  if (o.closed && o.rate > 0) {
    return absl::InvalidArgumentError("--closed cannot be combined with --rate");
  }
  const absl::Duration puts = o.warmup + o.duration;
  if (o.rate * absl::ToDoubleSeconds(puts) > double(kMaxNotedPuts / 2)) {
    return OutOfRange("--rate", fmt::format("at most {} puts in --duration", kMaxNotedPuts / 2));
  }
  if (o.local == 0 && !o.before.empty()) {
    return absl::InvalidArgumentError("--before is compared with Holdfast: give --local too");
  }
  switch (o.command) {
    case Command::kWatch:
      return ValidateWatch(o);
    case Command::kWritePath:
      return absl::OkStatus();
    case Command::kScale:
      return ValidateScale(o);
    case Command::kLease:
      return ValidateLease(o);
    case Command::kMirror:
      return ValidateMirror(o);
    default:
      break;
  }
  if (o.compaction.revisions < 1 || o.compaction.revisions > kMaxRevisions) {
    return OutOfRange("--revisions", fmt::format("1 to {}", kMaxRevisions));
  }
  if (o.key_space < o.txn_ops) return OutOfRange("--key-space", "at least --txn-ops");
  return absl::OkStatus();
}

absl::Status ValidateStages(const Options& o) {
  if (o.command != Command::kStages) return absl::OkStatus();
  if (o.total > 0 || o.rate > 0) {
    return absl::InvalidArgumentError("--total and --rate do not apply to this command");
  }
  if (o.stages.streams < 1 || o.stages.streams > kMaxThreads) {
    return OutOfRange("--streams", fmt::format("1 to {}", kMaxThreads));
  }
  for (const uint32_t clients : o.stages.clients) {
    if (clients < 1 || clients > kMaxClients) {
      return OutOfRange("--at", fmt::format("1 to {}", kMaxClients));
    }
  }
  return absl::OkStatus();
}

absl::Status ValidateFileTrees(const Options& o) {
  for (const auto* const files : {&o.agent.files, &o.changes.files}) {
    const auto is_repeated = [files](uint32_t n) { return std::ranges::count(*files, n) > 1; };
    if (std::ranges::any_of(*files, is_repeated)) return OutOfRange("--files", "different numbers");
  }
  return absl::OkStatus();
}

absl::Status ValidateAgent(const Options& o) {
  if (o.command != Command::kAgent) return absl::OkStatus();
  constexpr uint32_t kMaxWatches = 100'000;  // on one stream, if it comes to that
  const AgentBenchOptions& agent = o.agent;
  if (agent.slices < 1 || agent.slices > kMaxRounds) {
    return OutOfRange("--slices", fmt::format("1 to {}", kMaxRounds));
  }
  if (o.rate == 0) return OutOfRange("--rate", "above 0");
  for (const uint32_t watches : agent.watches) {
    if (watches < 1 || watches > kMaxWatches || std::ranges::count(agent.watches, watches) > 1) {
      return OutOfRange("--watches", fmt::format("distinct numbers from 1 to {}", kMaxWatches));
    }
  }
  // A copy takes more than its keys and values, and an agent's may take 1 GiB.
  if (!(agent.http_rate >= 1 && agent.http_rate <= 1e6))
    return OutOfRange("--http-rate", "1 to 1000000");
  if (agent.copy_bytes > uint64_t{512} << 20) return OutOfRange("--copy-bytes", "at most 512M");
  return absl::OkStatus();
}

}  // namespace

absl::Status Options::Validate() const {
  absl::Status status = ValidateTargets(*this);
  if (status.ok()) status = ValidateEndpoints(*this);
  if (status.ok()) status = ValidateLogin(*this);
  if (status.ok()) status = ValidateLoad(*this);
  if (status.ok()) status = ValidateData(*this);
  if (status.ok()) status = ValidateWorkloads(*this);
  if (status.ok()) status = ValidateDrill(*this);
  if (status.ok()) status = ValidateSuite(*this);
  if (status.ok()) status = ValidateDrills(*this);
  if (status.ok()) status = ValidateStages(*this);
  if (status.ok()) status = ValidateAgent(*this);
  if (status.ok()) status = ValidateFileTrees(*this);
  return status;
}

}  // namespace holdfast::bench
