#include "server/config/flag_table.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "server/config/compaction_policy.h"
#include "server/config/flags.h"
#include "server/config/jwt_options.h"

namespace holdfast::server {
namespace {

constexpr std::string_view kBooleanValue = "BOOL";
constexpr std::string_view kName = "NAME";
constexpr std::string_view kDir = "DIR";
constexpr std::string_view kFile = "FILE";
constexpr std::string_view kText = "TEXT";
constexpr std::string_view kUrls = "URLS";
constexpr std::string_view kList = "LIST";
constexpr int64_t kMilliMax = int64_t{1} << 31;

template <class... Args>
absl::Status InvalidFlagValue(fmt::format_string<Args...> format, Args&&... args) {
  return absl::InvalidArgumentError(fmt::format(format, std::forward<Args>(args)...));
}

// Stores the value of `found` in `out`, or returns its error.
template <class T>
absl::Status AssignOrError(absl::StatusOr<T> found, T* out) {
  if (!found.ok()) return found.status();
  *out = *std::move(found);
  return absl::OkStatus();
}

absl::Status SetText(std::string_view text, std::string* out) {
  *out = text;
  return absl::OkStatus();
}

absl::Status SetSite(std::string_view text, std::string* out) {
  constexpr size_t kSiteBytesMax = 64;
  constexpr std::string_view kAllowed =
      "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-/";
  if (text.size() <= kSiteBytesMax && text.find_first_not_of(kAllowed) == text.npos) {
    return SetText(text, out);
  }
  return absl::InvalidArgumentError(
      fmt::format("use up to {} letters, digits and the characters . _ - /", kSiteBytesMax));
}

absl::Status SetNumber(std::string_view text, uint64_t min, uint64_t max, uint64_t* out) {
  return AssignOrError(base::ParseInteger<uint64_t>(text, min, max), out);
}

absl::Status SetSize(std::string_view text, uint64_t min, uint64_t max, uint64_t* out) {
  return AssignOrError(base::ParseSize<uint64_t>(text, min, max), out);
}

// Parses a rate in bytes per second, where 0 means no limit.
absl::Status SetRate(std::string_view text, uint64_t min, uint64_t max, uint64_t* out) {
  if (base::ParseSize<uint64_t>(text, 0, 0).ok()) {
    *out = 0;
    return absl::OkStatus();
  }
  const absl::Status status = SetSize(text, min, max, out);
  return status.ok() ? status : InvalidFlagValue("{}, or 0 for no limit", base::Message(status));
}

// As in etcd, a negative size turns a limit off.
absl::Status SetSignedSize(std::string_view text, int64_t* out) {
  return AssignOrError(base::ParseSize<int64_t>(text), out);
}

// Parses a duration in the format of etcd's flags: "10m", "1h30m", "100ms".
absl::Status SetDuration(std::string_view text, absl::Duration* out) {
  absl::Duration duration;
  if (!base::ParseDuration(text, &duration)) {
    return InvalidFlagValue("'{}' is not a duration: write 10m, 30s or 100ms",
                            base::EscapeForMessage(text));
  }
  if (duration == absl::InfiniteDuration())
    return InvalidFlagValue("'{}' is too long", base::EscapeForMessage(text));
  *out = duration;
  return absl::OkStatus();
}

// etcd's flag takes a number without a unit. A duration with a unit is unambiguous, so it is
// accepted too.
absl::Status SetMilliseconds(std::string_view text, absl::Duration* out) {
  const absl::StatusOr<int64_t> ms = base::ParseInteger<int64_t>(text, 0, kMilliMax);
  if (ms.ok()) {
    *out = absl::Milliseconds(*ms);
    return absl::OkStatus();
  }
  if (text.find_first_not_of("+-0123456789") == std::string_view::npos) return ms.status();
  absl::Duration duration;
  if (SetDuration(text, &duration).ok() && duration >= absl::ZeroDuration() &&
      absl::Trunc(duration, absl::Milliseconds(1)) == duration) {
    *out = duration;
    return absl::OkStatus();
  }
  return InvalidFlagValue("'{}' is not a number of milliseconds", base::EscapeForMessage(text));
}

absl::Status SetUrls(std::string_view text, std::vector<Url>* out) {
  return AssignOrError(ParseUrlList(text), out);
}

absl::StatusOr<std::string> AsWritten(std::string_view text) { return std::string(text); }

// An empty name would admit every certificate that has no common name.
absl::StatusOr<std::string> CommonNameIn(std::string_view text) {
  if (text.empty()) return InvalidFlagValue("a name is empty: write one comma between two names");
  return AsWritten(text);
}

absl::StatusOr<std::string> HostIn(std::string_view text) {
  const bool bare_ipv6 = std::ranges::count(text, ':') > 1 && !text.starts_with('[');
  const absl::StatusOr<Url> url =
      ParseUrl(bare_ipv6 ? fmt::format("http://[{}]:1", text) : fmt::format("http://{}:1", text));
  // OpenSSL would treat a leading dot as matching every subdomain.
  if (url.ok() && !text.starts_with('.')) return absl::AsciiStrToLower(url->host);
  return InvalidFlagValue(
      "'{}' is not a host: write a full host name or an address, without scheme and port",
      base::EscapeForMessage(text));
}

absl::StatusOr<std::string> HostOrAllIn(std::string_view text) {
  return text == "*" ? AsWritten(text) : HostIn(text);
}

// Normalizes an origin to the form that browsers send: lower case, and without the scheme's default
// port.
absl::StatusOr<std::string> OriginIn(std::string_view text) {
  if (text == "*") return AsWritten(text);
  std::string origin = absl::AsciiStrToLower(base::ToAbsl(text));
  if (origin.ends_with('/')) origin.pop_back();
  const std::string usual_port = origin.starts_with("https:") ? ":443" : ":80";
  if (!ParseUrl(origin).ok() && !ParseUrl(origin + usual_port).ok()) {
    return InvalidFlagValue("'{}' is not an origin: write https://HOST, http://HOST:PORT or *",
                            base::EscapeForMessage(text));
  }
  if (origin.ends_with(usual_port)) origin.resize(origin.size() - usual_port.size());
  return origin;
}

absl::Status SetEach(std::string_view text, absl::StatusOr<std::string> (*read)(std::string_view),
                     std::vector<std::string>* out) {
  std::vector<std::string> all;
  for (const std::string_view item : base::SplitCommaList(text)) {
    if (absl::Status status = AssignOrError(read(item), &all.emplace_back()); !status.ok())
      return status;
  }
  *out = std::move(all);
  return absl::OkStatus();
}

absl::Status SetCluster(std::string_view text, std::vector<ClusterMember>* out) {
  return AssignOrError(ParseInitialCluster(text), out);
}

// One allowed value of a flag with a fixed set of values, and what it means.
template <class T>
using FlagChoice = std::pair<std::string_view, T>;
constexpr FlagChoice<bool> kBooleanChoices[] = {{"true", true}, {"false", false}};
constexpr FlagChoice<bool> kMetricsLevels[] = {{"basic", false}, {"extensive", true}};
constexpr FlagChoice<ClusterState> kClusterStates[] = {{"new", ClusterState::kNew},
                                                       {"existing", ClusterState::kExisting}};
constexpr FlagChoice<CompactionPolicy::Mode> kCompactionModes[] = {
    {"periodic", CompactionPolicy::Mode::kPeriodic},
    {"revision", CompactionPolicy::Mode::kRevision}};
constexpr FlagChoice<std::string_view> kLogLevels[] = {
    {"debug", "debug"}, {"info", "info"}, {"warn", "warn"}, {"error", "error"}};
constexpr FlagChoice<bool> kLogFormats[] = {{"console", false}, {"json", true}};
constexpr FlagChoice<RepairMode> kRepairModes[] = {{"auto", RepairMode::kAuto},
                                                   {"manual", RepairMode::kManual}};
constexpr FlagChoice<bool> kSchedulingModes[] = {{"auto", true}, {"normal", false}};
constexpr FlagChoice<TlsVersion> kTlsVersions[] = {{"TLS1.2", TlsVersion::kTls12},
                                                   {"TLS1.3", TlsVersion::kTls13}};

template <const auto& kChoices>
std::vector<std::string_view> NamesOf() {
  std::vector<std::string_view> names;
  for (const auto& [word, value] : kChoices) names.push_back(word);
  return names;
}

// Matches `text` against two or more choices, ignoring case.
template <class T, size_t kCount, class Out>
absl::Status SetChoice(std::string_view text, const FlagChoice<T> (&choices)[kCount], Out* out) {
  std::string known;
  for (const auto& [word, value] : choices) {
    if (absl::EqualsIgnoreCase(base::ToAbsl(text), base::ToAbsl(word))) {
      *out = value;
      return absl::OkStatus();
    }
    const bool last = &word == &choices[kCount - 1].first;
    known += fmt::format("{}{}", known.empty() ? "" : last ? " or " : ", ", word);
  }
  return InvalidFlagValue("'{}' is unknown: write {}", base::EscapeForMessage(text), known);
}

// Also accepts 1, 0, t and f, as Go's flags do.
absl::Status SetBool(std::string_view text, bool* out) {
  bool ignored = false;
  if (SetChoice<bool>(text, {{"1", true}, {"t", true}}, &ignored).ok()) text = "true";
  if (SetChoice<bool>(text, {{"0", false}, {"f", false}}, &ignored).ok()) text = "false";
  return SetChoice(text, kBooleanChoices, out);
}

absl::Status SetAuthToken(std::string_view text, std::string* out) {
  const absl::Status status = ParseAuthToken(text).status();
  return status.ok() ? SetText(text, out) : status;
}

// etcd's flag is in seconds.
absl::Status SetTokenTtl(std::string_view text, absl::Duration* out) {
  const absl::StatusOr<int64_t> seconds = base::ParseInteger<int64_t>(text);
  absl::Duration ttl = absl::Seconds(seconds.value_or(0));
  if ((!seconds.ok() && !SetDuration(text, &ttl).ok()) || ttl < absl::Seconds(1) ||
      ttl > Config::kAuthTokenTtlMax) {
    return InvalidFlagValue("write 1 to {} seconds, or a time such as 12h",
                            absl::ToInt64Seconds(Config::kAuthTokenTtlMax));
  }
  *out = ttl;
  return absl::OkStatus();
}

absl::Status SetBcryptCost(std::string_view text, int* out) {
  const absl::StatusOr<int64_t> cost =
      base::ParseInteger<int64_t>(text, base::kBcryptCostMin, base::kBcryptCostMax);
  if (cost.ok()) *out = static_cast<int>(*cost);
  return cost.status();
}

constexpr Flag NeedsClientTls(Flag flag) {
  flag.needs_tls.clients = true;
  return flag;
}

constexpr Flag NeedsPeerTls(Flag flag) {
  flag.needs_tls.peers = true;
  return flag;
}

constexpr Flag NeedsAnyTls(Flag flag) { return NeedsClientTls(NeedsPeerTls(flag)); }

constexpr Flag kFlags[] = {
    {"name", kName, "Name of this member, as in --initial-cluster (default: default)",
     [](std::string_view v, Config* c) { return SetText(base::Trim(v), &c->name); }},
    {"site", kName,
     "The provider or data center in which this member runs. Members warn if the loss of one site "
     "would leave no quorum (default: none)",
     [](std::string_view v, Config* c) { return SetSite(base::Trim(v), &c->site); }},
    {"leader-priority", "N",
     "From 0 to 1000. Of the voters at which writes are about equally fast, the one with the "
     "highest priority leads (default: 0)",
     [](std::string_view v, Config* c) {
       return SetNumber(v, 0, Config::kLeaderPriorityMax, &c->leader_priority);
     }},
    {"data-dir", kDir, "Directory for this member's data (default: NAME.holdfast)",
     [](std::string_view v, Config* c) { return SetText(v, &c->data_dir); }},
    {"listen-client-urls", kUrls,
     "URLs to listen on for clients, http:// or https://, comma-separated (default: "
     "http://localhost:2379)",
     [](std::string_view v, Config* c) { return SetUrls(v, &c->listen_client_urls); }},
    {"advertise-client-urls", kUrls,
     "URLs of this member to advertise to clients (default: --listen-client-urls)",
     [](std::string_view v, Config* c) { return SetUrls(v, &c->advertise_client_urls); }},
    {"listen-client-http-urls", kUrls,
     "URLs to listen on for HTTP and JSON requests. If set, --listen-client-urls serve only gRPC "
     "(default: none)",
     [](std::string_view v, Config* c) { return SetUrls(v, &c->listen_client_http_urls); }},
    {"ui", kBooleanValue, "Serve the web UI at /ui/ on the client port (default: true)",
     [](std::string_view v, Config* c) { return SetBool(v, &c->ui); }, NamesOf<kBooleanChoices>},
    {"listen-metrics-urls", kUrls,
     "Additional URLs that serve only /metrics, /health, /livez, /readyz and /version. The client "
     "port always serves these too (default: none)",
     [](std::string_view v, Config* c) { return SetUrls(v, &c->listen_metrics_urls); }},
    {"metrics", "LEVEL",
     "basic or extensive. Accepted for compatibility with etcd; both export the same metrics "
     "(default: basic)",
     [](std::string_view v,
        // Holdfast does not keep the gRPC latency histograms that "extensive" adds in etcd.
        Config*) {
       bool ignored = false;
       return SetChoice(v, kMetricsLevels, &ignored);
     },
     NamesOf<kMetricsLevels>},
    {"listen-peer-urls", kUrls,
     "URLs to listen on for other members, http:// or https:// (default: http://localhost:2380)",
     [](std::string_view v, Config* c) { return SetUrls(v, &c->listen_peer_urls); }},
    {"initial-advertise-peer-urls", kUrls,
     "URLs at which the other members reach this member (default: its entry in --initial-cluster, "
     "otherwise --listen-peer-urls)",
     [](std::string_view v, Config* c) { return SetUrls(v, &c->initial_advertise_peer_urls); }},
    {"initial-cluster", kList,
     "All members as NAME=URL, comma-separated. Use the same list on every member (default: only "
     "this member)",
     [](std::string_view v, Config* c) { return SetCluster(v, &c->initial_cluster); }},
    {"initial-cluster-state", "STATE",
     "new to bootstrap a cluster once all of its members have started, or existing to join a "
     "running one (default: new)",
     [](std::string_view v, Config* c) {
       return SetChoice(v, kClusterStates, &c->initial_cluster_state);
     },
     NamesOf<kClusterStates>},
    {"initial-cluster-token", kText,
     "Token that distinguishes clusters with the same URLs. Use the same token on every member "
     "(default: etcd-cluster)",
     [](std::string_view v, Config* c) { return SetText(v, &c->initial_cluster_token); }},
    {"heartbeat-interval", "MS", "Milliseconds between the leader's heartbeats (default: 100)",
     [](std::string_view v, Config* c) { return SetMilliseconds(v, &c->heartbeat_interval); }},
    {"election-timeout", "MS",
     "Milliseconds without a leader before an election starts, at least 5 heartbeat intervals "
     "(default: 1000)",
     [](std::string_view v, Config* c) { return SetMilliseconds(v, &c->election_timeout); }},
    {"snapshot-count", "N",
     "Number of applied entries after which the Raft log is truncated (default: 100000)",
     [](std::string_view v, Config* c) {
       return SetNumber(v, 1, Config::kSnapshotCountMax, &c->snapshot_count);
     }},
    {"log-bytes", "BYTES",
     "Bytes of applied entries after which the Raft log is truncated (default: 268435456)",
     [](std::string_view v, Config* c) {
       return SetSize(v, Config::kLogBytesMin, Config::kLogBytesMax, &c->log_bytes);
     }},
    {"store-memory-bytes", "BYTES",
     "Memory for the store's caches and write buffers (default: a quarter of the machine's memory, "
     "at most 671088640, and less under a cgroup's limit)",
     [](std::string_view v, Config* c) {
       return SetSize(v, Config::kStoreMemoryMin, Config::kStoreMemoryMax, &c->store_memory_bytes);
     }},
    {"cache-bytes", "BYTES",
     "Memory for the store's block cache, in place of its share of --store-memory-bytes (default: "
     "that share)",
     [](std::string_view v, Config* c) {
       return SetSize(v, Config::kCacheBytesMin, Config::kCacheBytesMax, &c->cache_bytes);
     }},
    {"snapshot-rate-bytes", "BYTES",
     "Maximum bytes per second for sending snapshots to other members, 0 for no limit (default: "
     "67108864)",
     [](std::string_view v, Config* c) {
       return SetRate(v, Config::kSnapshotRateMin, Config::kSnapshotRateMax,
                      &c->snapshot_rate_bytes);
     }},
    {"mirror-rate-bytes", "BYTES",
     "Maximum bytes per second for sending full syncs to clients' mirrors, 0 for no limit "
     "(default: 134217728)",
     [](std::string_view v, Config* c) {
       return SetRate(v, Config::kMirrorRateMin, Config::kMirrorRateMax, &c->mirror_rate_bytes);
     }},
    {"mirror-loads", "N",
     "Maximum number of full syncs sent to clients' mirrors at once (default: 32)",
     [](std::string_view v, Config* c) {
       return SetNumber(v, Config::kMirrorLoadsMin, Config::kMirrorLoadsMax, &c->mirror_loads);
     }},
    {"max-client-connections", "N",
     "Approximate maximum number of client connections, also bounded by the file descriptor limit "
     "(default: 32768)",
     [](std::string_view v, Config* c) {
       return SetNumber(v, Config::kClientConnectionsMin, Config::kClientConnectionsMax,
                        &c->max_client_connections);
     }},
    {"max-request-bytes", "BYTES", "Maximum size of a request (default: 1572864)",
     [](std::string_view v, Config* c) {
       return SetSize(v, Config::kRequestBytesMin, Config::kRequestBytesMax, &c->max_request_bytes);
     }},
    {"max-txn-ops", "N", "Maximum number of operations in one transaction (default: 128)",
     [](std::string_view v, Config* c) {
       return SetNumber(v, 1, Config::kTxnOpsMax, &c->max_txn_ops);
     }},
    {"quota-backend-bytes", "BYTES",
     "Size of the store's data at which writes are rejected (alarm NOSPACE); 0 or less for no "
     "quota (default: 0)",
     [](std::string_view v, Config* c) { return SetSignedSize(v, &c->quota_backend_bytes); }},
    {"disk-reserve-bytes", "BYTES",
     "Free space to keep on the data directory's disk. Below it, writes are rejected (alarm "
     "NOSPACE); 0 or less for no reserve (default: 536870912, at most 5% of the disk; 2147483648 "
     "if there is no quota and 16 GiB are free at the start)",
     [](std::string_view v, Config* c) {
       return SetSignedSize(v, &c->disk_reserve_bytes.emplace());
     }},
    {"auto-compaction-mode", "MODE",
     "How to interpret --auto-compaction-retention: periodic (a time) or revision (a count) "
     "(default: periodic)",
     [](std::string_view v, Config* c) { return SetText(v, &c->auto_compaction_mode); },
     NamesOf<kCompactionModes>},
    {"auto-compaction-retention", "N",
     "History to keep: a number of hours, a duration such as 10m, or a number of revisions; 0 "
     "keeps all history (default: 15 minutes or --history-bytes, whichever keeps more, and less "
     "when "
     "space is short)",
     [](std::string_view v, Config* c) { return SetText(v, &c->auto_compaction_retention); }},
    {"history-bytes", "BYTES",
     "Without --auto-compaction-retention, compact history older than 15 minutes to this size. "
     "The value is lowered automatically on a small disk and under a quota (default: "
     "1073741824)",
     [](std::string_view v, Config* c) {
       return SetSize(v, 0, Config::kHistoryBytesMax, &c->history_bytes);
     }},
    {"watch-progress-notify-interval", "DURATION",
     "Interval between progress notifications for watches that request them, at least 100ms "
     "(default: 10m)",
     [](std::string_view v, Config* c) { return SetDuration(v, &c->watch_progress_interval); }},
    {"experimental-watch-progress-notify-interval", "DURATION",
     "Alias of --watch-progress-notify-interval, as named in etcd 3.4 and 3.5",
     [](std::string_view v, Config* c) { return SetDuration(v, &c->watch_progress_interval); }},
    {"session-ttl", "DURATION",
     "Idle time after which a client's write session (for exactly-once writes) expires, counted "
     "only while the cluster has a leader; 1m to 720h (default: 1h)",
     [](std::string_view v, Config* c) { return SetDuration(v, &c->session_ttl); }},
    {"log-level", "LEVEL", "Minimum level to log: debug, info, warn or error (default: info)",
     [](std::string_view v, Config* c) { return SetChoice(v, kLogLevels, &c->log_level); },
     NamesOf<kLogLevels>},
    {"log-format", "FORMAT", "Format of the log: console or json (default: console)",
     [](std::string_view v, Config* c) { return SetChoice(v, kLogFormats, &c->logs_json); },
     NamesOf<kLogFormats>},
    {"warning-unary-request-duration", "DURATION",
     "Log requests that take longer than this, with their caller; 0 for none (default: 1s)",
     [](std::string_view v, Config* c) { return SetDuration(v, &c->slow_request); }},
    {"repair", "MODE",
     "What to do when this member's data is damaged: auto replaces the member and copies the data "
     "from the others; manual logs instructions and exits (default: auto)",
     [](std::string_view v, Config* c) { return SetChoice(v, kRepairModes, &c->repair); },
     NamesOf<kRepairModes>},
    {"cpu-scheduling", "MODE",
     "Thread scheduling: auto uses SCHED_BATCH under load, so that threads do not preempt each "
     "other, and batches more writes when cores are scarce; normal does neither (default: auto)",
     [](std::string_view v, Config* c) {
       return SetChoice(v, kSchedulingModes, &c->batch_scheduling);
     },
     NamesOf<kSchedulingModes>},
    {"force-new-cluster", kBooleanValue,
     "Last resort when a majority of the members is lost permanently: start a new incarnation of "
     "the cluster from this member's data alone. Writes that this member lacks are lost (default: "
     "false)",
     [](std::string_view v, Config* c) { return SetBool(v, &c->force_new_cluster); },
     NamesOf<kBooleanChoices>},
    {"auth-token", kList,
     "Type of token that a login returns: simple, or as in etcd "
     "jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256,ttl=5m (default: simple)",
     [](std::string_view v, Config* c) { return SetAuthToken(v, &c->auth_token); }},
    {"auth-token-ttl", "SECONDS",
     "Seconds after its last use at which a simple token expires, counted only while the "
     "cluster has a leader (default: 86400)",
     [](std::string_view v, Config* c) { return SetTokenTtl(v, &c->auth_token_ttl); }},
    {"bcrypt-cost", "N",
     "bcrypt cost for new passwords, 4 to 31; each step doubles the hashing time (default: 10)",
     [](std::string_view v, Config* c) { return SetBcryptCost(v, &c->bcrypt_cost); }},
    {"password-min-length", "N",
     "Minimum number of characters in a new password, up to 72 (default: 0)",
     [](std::string_view v, Config* c) {
       return SetNumber(v, 0, base::kPasswordBytesMax, &c->password_min_length);
     }},
    {"root-password-file", kFile,
     "File with root's password. Enables authentication before the first client is served. Has no "
     "effect once the cluster has had a user or a role",
     [](std::string_view v, Config* c) { return SetText(v, &c->root_password_file); }},
    {"auth-open-member-list", kBooleanValue,
     "Give the members' ids, names and client URLs to clients that have not logged in, as Patroni "
     "and etcdctl --cluster need (default: false)",
     [](std::string_view v, Config* c) { return SetBool(v, &c->auth_open_member_list); },
     NamesOf<kBooleanChoices>},
    {"audit-log", kFile,
     "File that records logins, root's requests and denied requests as JSON lines, or stderr "
     "(default: no audit log)",
     [](std::string_view v, Config* c) { return SetText(v, &c->audit_log); }},
    NeedsClientTls(
        {"cert-file", kFile,
         "Server certificate for https:// URLs, followed by its intermediates. The flags from "
         "here to --auto-tls require that this member listens on an https:// URL",
         [](std::string_view v, Config* c) { return SetText(v, &c->client_tls.cert_file); }}),
    NeedsClientTls(
        {"key-file", kFile, "Unencrypted private key for --cert-file",
         [](std::string_view v, Config* c) { return SetText(v, &c->client_tls.key_file); }}),
    NeedsClientTls(
        {"trusted-ca-file", kFile,
         "CA certificates. Every client of an https:// URL must present a certificate issued by "
         "one of them (default: no client certificate is requested)",
         [](std::string_view v, Config* c) { return SetText(v, &c->client_tls.trusted_ca_file); }}),
    NeedsClientTls(
        {"client-cert-auth", kBooleanValue,
         "Require client certificates, and let a certificate's common name identify its user. "
         "The member does not start without --trusted-ca-file (default: false)",
         [](std::string_view v, Config* c) { return SetBool(v, &c->client_tls.client_cert_auth); },
         NamesOf<kBooleanChoices>}),
    NeedsClientTls(
        {"client-crl-file", kFile,
         "Revocation lists (CRLs) for client certificates (default: none)",
         [](std::string_view v, Config* c) { return SetText(v, &c->client_tls.crl_file); }}),
    NeedsClientTls(
        {"client-cert-allowed-hostname", kList,
         "Accept only client certificates for one of these host names or addresses (default: any)",
         [](std::string_view v, Config* c) {
           return SetEach(v, HostIn, &c->client_tls.allowed_hostnames);
         }}),
    NeedsClientTls(
        {"auto-tls", kBooleanValue,
         "If --cert-file is not set, create a self-signed certificate in the data directory "
         "(default: false)",
         [](std::string_view v, Config* c) { return SetBool(v, &c->auto_tls); },
         NamesOf<kBooleanChoices>}),
    {"cors", kList, "Origins of web pages that may call this member, or * for all (default: none)",
     [](std::string_view v, Config* c) { return SetEach(v, OriginIn, &c->cors); }},
    {"host-whitelist", kList,
     "Additional host names accepted in plain HTTP requests, or * for all (default: none)",
     [](std::string_view v, Config* c) { return SetEach(v, HostOrAllIn, &c->host_whitelist); }},
    NeedsPeerTls(
        {"peer-cert-file", kFile,
         "Certificate presented to other members, followed by its intermediates. The flags "
         "from here to --peer-auto-tls require an https:// peer URL",
         [](std::string_view v, Config* c) { return SetText(v, &c->peer_tls.cert_file); }}),
    NeedsPeerTls({"peer-key-file", kFile, "Unencrypted private key for --peer-cert-file",
                  [](std::string_view v, Config* c) { return SetText(v, &c->peer_tls.key_file); }}),
    NeedsPeerTls(
        {"peer-trusted-ca-file", kFile,
         "CA certificates. Every other member must present a certificate issued by one of them. "
         "Required with --peer-cert-file",
         [](std::string_view v, Config* c) { return SetText(v, &c->peer_tls.trusted_ca_file); }}),
    NeedsPeerTls(
        {"peer-client-cert-auth", kBooleanValue,
         "Require verification of other members' certificates. They are always verified, except "
         "with --peer-auto-tls (default: false)",
         [](std::string_view v, Config* c) { return SetBool(v, &c->peer_tls.client_cert_auth); },
         NamesOf<kBooleanChoices>}),
    NeedsPeerTls(
        {"peer-client-cert-file", kFile,
         "Certificate presented when this member connects to another member (default: "
         "--peer-cert-file)",
         [](std::string_view v, Config* c) { return SetText(v, &c->peer_tls.client_cert_file); }}),
    NeedsPeerTls(
        {"peer-client-key-file", kFile, "Unencrypted private key for --peer-client-cert-file",
         [](std::string_view v, Config* c) { return SetText(v, &c->peer_tls.client_key_file); }}),
    NeedsPeerTls({"peer-crl-file", kFile,
                  "Revocation lists (CRLs) for member certificates (default: none)",
                  [](std::string_view v, Config* c) { return SetText(v, &c->peer_tls.crl_file); }}),
    NeedsPeerTls({"peer-cert-allowed-cn", kList,
                  "Accept only member certificates with one of these common names (default: any)",
                  [](std::string_view v, Config* c) {
                    return SetEach(v, CommonNameIn, &c->peer_tls.allowed_common_names);
                  }}),
    NeedsPeerTls(
        {"peer-cert-allowed-hostname", kList,
         "Accept only member certificates for one of these host names or addresses (default: any)",
         [](std::string_view v, Config* c) {
           return SetEach(v, HostIn, &c->peer_tls.allowed_hostnames);
         }}),
    NeedsPeerTls({"peer-auto-tls", kBooleanValue,
                  "If --peer-cert-file is not set, encrypt peer traffic with a self-signed "
                  "certificate. Other members are not authenticated (default: false)",
                  [](std::string_view v, Config* c) { return SetBool(v, &c->peer_auto_tls); },
                  NamesOf<kBooleanChoices>}),
    NeedsAnyTls({"self-signed-cert-validity", "N",
                 "Validity in years of the certificates that --auto-tls and --peer-auto-tls create "
                 "(default: 1)",
                 [](std::string_view v, Config* c) {
                   return SetNumber(v, 1, Config::kSelfSignedYearsMax, &c->self_signed_years);
                 }}),
    NeedsAnyTls({"tls-min-version", "VERSION",
                 "Minimum TLS version: TLS1.2 or TLS1.3 (default: TLS1.2)",
                 [](std::string_view v, Config* c) {
                   return SetChoice(v, kTlsVersions, &c->client_tls.min_version);
                 },
                 NamesOf<kTlsVersions>}),
    NeedsAnyTls({"tls-max-version", "VERSION",
                 "Maximum TLS version: TLS1.2 or TLS1.3 (default: TLS1.3)",
                 [](std::string_view v, Config* c) {
                   return SetChoice(v, kTlsVersions, &c->client_tls.max_version);
                 },
                 NamesOf<kTlsVersions>}),
    NeedsAnyTls({"cipher-suites", kList,
                 "TLS 1.2 cipher suites by their Go names, in order of preference (default: ECDHE "
                 "with AES-GCM or ChaCha20)",
                 [](std::string_view v, Config* c) {
                   return SetEach(v, AsWritten, &c->client_tls.cipher_suites);
                 }}),
};

// A flag that is missing here gets the strict treatment, so forgetting one does no harm.
constexpr std::string_view kTuningFlags[] = {
    "auto-compaction-mode",
    "auto-compaction-retention",
    "cache-bytes",
    "cpu-scheduling",
    "disk-reserve-bytes",
    "election-timeout",
    "experimental-watch-progress-notify-interval",
    "heartbeat-interval",
    "history-bytes",
    "leader-priority",
    "log-bytes",
    "log-format",
    "log-level",
    "max-client-connections",
    "max-request-bytes",
    "max-txn-ops",
    "metrics",
    "mirror-loads",
    "mirror-rate-bytes",
    "quota-backend-bytes",
    "session-ttl",
    "site",
    "snapshot-count",
    "snapshot-rate-bytes",
    "store-memory-bytes",
    "warning-unary-request-duration",
    "watch-progress-notify-interval",
};
static_assert(std::ranges::all_of(kTuningFlags, [](std::string_view name) {
  return std::ranges::contains(kFlags, name, &Flag::name);
}));

}  // namespace

bool Flag::IsBoolean() const { return value == kBooleanValue; }
bool Flag::IsList() const { return value == kUrls || value == kList; }
bool Flag::IsText() const { return value == kName || value == kDir || value == kText; }

absl::Span<const Flag> Flags() { return kFlags; }

const Flag* FindFlag(std::string_view name) {
  const Flag* flag = std::ranges::find(kFlags, name, &Flag::name);
  return flag == std::end(kFlags) ? nullptr : flag;
}

std::string_view MainNameOf(std::string_view name) {
  return name == "experimental-watch-progress-notify-interval" ? "watch-progress-notify-interval"
                                                               : name;
}

bool IsKnownFlag(std::string_view name) {
  return name == kConfigFileFlag || FindFlag(name) != nullptr;
}

bool NeedsTls(std::string_view name) {
  const Flag* flag = FindFlag(name);
  return flag != nullptr && (flag->needs_tls.clients || flag->needs_tls.peers);
}

bool IsTuningFlag(std::string_view name) { return std::ranges::contains(kTuningFlags, name); }

std::optional<bool> BooleanIn(std::string_view text) {
  bool truth = false;
  return SetBool(text, &truth).ok() ? std::optional(truth) : std::nullopt;
}

std::string_view Unquoted(std::string_view text) {
  text = base::Trim(text);
  const bool quoted = text.size() >= 2 && text.front() == text.back() &&
                      (text.front() == '"' || text.front() == '\'');
  return quoted ? base::Trim(text.substr(1, text.size() - 2)) : text;
}

std::string VariableOf(std::string_view flag) {
  std::string variable(flag);
  std::ranges::replace(variable, '-', '_');
  absl::AsciiStrToUpper(&variable);
  return variable;
}

std::string NormalizeFlagName(std::string_view name) {
  std::string flag(name);
  std::ranges::replace(flag, '_', '-');
  absl::AsciiStrToLower(&flag);
  return flag;
}

std::string UnknownFlagHint(std::string_view unknown, std::string_view dashes) {
  const std::vector<std::string_view> names = FlagNames();
  const std::vector<std::string> known(names.begin(), names.end());
  const std::string_view nearest = base::ClosestMatch(NormalizeFlagName(unknown), known);
  return nearest.empty() ? "holdfastd --help lists them all"
                         : fmt::format("did you mean {}{}?", dashes, nearest);
}

std::vector<std::string_view> FlagNames() {
  std::vector<std::string_view> names;
  for (const Flag& flag : kFlags) names.push_back(flag.name);
  names.push_back(kConfigFileFlag);
  return names;
}

}  // namespace holdfast::server
