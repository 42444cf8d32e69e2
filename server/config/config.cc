#include "server/config/config.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <filesystem>
#include <set>
#include <utility>

#include "base/user_text.h"

namespace holdfast::server {
namespace {

constexpr std::string_view kDefaultHost = "localhost";
constexpr uint16_t kDefaultClientPort = 2379;
constexpr uint16_t kDefaultPeerPort = 2380;

template <class... Args>
absl::Status Bad(fmt::format_string<Args...> format, Args&&... args) {
  return absl::InvalidArgumentError(fmt::format(format, std::forward<Args>(args)...));
}

std::string Joined(const std::vector<Url>& urls) {
  return fmt::format("{}", fmt::join(ToStrings(urls), ","));
}

std::string Joined(const std::vector<ClusterMember>& members) {
  std::vector<std::string> names;
  for (const ClusterMember& member : members) names.push_back(member.name);
  return fmt::format("{}", fmt::join(names, ", "));
}

bool HasWildcard(const std::vector<Url>& urls) {
  return std::ranges::any_of(urls, [](const Url& url) { return url.IsWildcard(); });
}

const ClusterMember* Find(const std::vector<ClusterMember>& members, std::string_view name) {
  const auto it = std::ranges::find(members, name, &ClusterMember::name);
  return it == members.end() ? nullptr : &*it;
}

// What is listened on is what others are told, unless it is every address of the machine.
absl::Status AdvertiseWhatListens(std::string_view flag, std::string_view listen_flag,
                                  const std::vector<Url>& listen, std::vector<Url>* advertise) {
  if (!advertise->empty()) return absl::OkStatus();
  if (HasWildcard(listen)) {
    return Bad(
        "--{} is missing: --{}={} listens on every address of this machine; specify the address "
        "that others should use, for example --{}={}",
        flag, listen_flag, Joined(listen), flag,
        Url{"10.0.0.1", listen.front().port, listen.front().tls}.ToString());
  }
  *advertise = listen;
  return absl::OkStatus();
}

absl::Status CheckAdvertised(std::string_view flag, const std::vector<Url>& urls) {
  for (const Url& url : urls) {
    if (url.IsWildcard()) {
      return Bad("--{}: others cannot reach this member at {}: write an address of this machine",
                 flag, url.ToString());
    }
  }
  return absl::OkStatus();
}

absl::Status CheckName(std::string_view name) {
  if (name.empty() || name.size() > Config::kNameBytesMax) {
    return Bad("--name must have 1 to {} bytes; it has {}", Config::kNameBytesMax, name.size());
  }
  if (const size_t at = name.find_first_of(" =,/"); at != std::string_view::npos) {
    return Bad("--name={} contains '{}': use letters, digits, '-', '_' and '.'",
               base::EscapeForMessage(name), name[at]);
  }
  // It becomes a string of Protobuf and JSON, and people compare it by eye.
  if (const std::string shown = base::EscapeForMessage(name); shown != name) {
    return Bad(
        "--name={} contains invalid UTF-8 or invisible characters (shown here as \\xNN): type it "
        "again",
        shown);
  }
  return absl::OkStatus();
}

absl::Status TakenTwice(std::string_view first_flag, const Url& first, std::string_view flag,
                        const Url& url) {
  const std::string both =
      first == url
          ? fmt::format("{} appears in both --{} and --{}", url.ToString(), first_flag, flag)
          : fmt::format("{} in --{} overlaps {} in --{}", url.ToString(), flag, first.ToString(),
                        first_flag);
  if (first_flag == flag && first.tls != url.tls) {
    return Bad("--{}: {} and {} need separate ports: one port cannot serve both TLS and plain text",
               flag, first.ToString(), url.ToString());
  }
  if (first_flag == flag) {
    return Bad("--{}: {} overlaps {}: remove {}", flag, url.ToString(), first.ToString(),
               (url.IsWildcard() ? first : url).ToString());
  }
  if (flag == "listen-metrics-urls") {
    return Bad(
        "{}, which already serves clients or peers: remove it (the client port also serves "
        "metrics), or choose a separate port",
        both);
  }
  if (flag == "listen-client-http-urls") {
    return Bad(
        "{}: choose a separate port, or omit the flag so that the client port also serves HTTP",
        both);
  }
  return Bad("{}: clients and peers need separate ports, such as 2379 and 2380", both);
}

// No socket can be opened twice.
absl::Status CheckListen(const Config& config) {
  struct Place {
    std::string_view flag;
    const Url* url;
  };
  std::vector<Place> seen;
  for (const auto& [flag, urls] :
       {std::pair("listen-client-urls", &config.listen_client_urls),
        std::pair("listen-peer-urls", &config.listen_peer_urls),
        std::pair("listen-client-http-urls", &config.listen_client_http_urls),
        std::pair("listen-metrics-urls", &config.listen_metrics_urls)}) {
    for (const Url& url : *urls) {
      const auto other = std::ranges::find_if(
          seen, [&url](const Place& place) { return place.url->Overlaps(url); });
      if (other != seen.end()) return TakenTwice(other->flag, *other->url, flag, url);
      seen.push_back({flag, &url});
    }
  }
  return absl::OkStatus();
}

absl::Status CheckAuditLog(const Config& config) {
  if (config.audit_log.empty() || config.audit_log == "stderr") return absl::OkStatus();
  const auto whole = [](const std::string& path) {
    std::error_code ignored;
    return (std::filesystem::absolute(path, ignored) / "").lexically_normal().string();
  };
  if (!whole(config.audit_log).starts_with(whole(config.data_dir))) return absl::OkStatus();
  return absl::InvalidArgumentError(
      "--audit-log is inside --data-dir, whose contents are moved aside when the member is "
      "rebuilt: choose a file outside it, preferably on another disk");
}

absl::Status CheckTimes(const Config& config) {
  const int64_t heartbeat_ms = absl::ToInt64Milliseconds(config.heartbeat_interval);
  const int64_t election_ms = absl::ToInt64Milliseconds(config.election_timeout);
  if (config.heartbeat_interval < Config::kHeartbeatMin) {
    return Bad("--heartbeat-interval={} is too short: at least {} (milliseconds)", heartbeat_ms,
               absl::ToInt64Milliseconds(Config::kHeartbeatMin));
  }
  if (config.election_timeout > Config::kElectionMax) {
    return Bad("--election-timeout={} is too long: at most {} (milliseconds)", election_ms,
               absl::ToInt64Milliseconds(Config::kElectionMax));
  }
  if (config.election_timeout < Config::kElectionHeartbeatsMin * config.heartbeat_interval) {
    return Bad(
        "--election-timeout={} is too short for --heartbeat-interval={}: write at least {}, which "
        "is {} heartbeats (10 are recommended)",
        election_ms, heartbeat_ms, Config::kElectionHeartbeatsMin * heartbeat_ms,
        Config::kElectionHeartbeatsMin);
  }
  return absl::OkStatus();
}

absl::Status CheckWatch(const Config& config) {
  if (config.watch_progress_interval >= Config::kWatchProgressMin) return absl::OkStatus();
  return Bad("--watch-progress-notify-interval={} is too short: at least 100ms",
             absl::FormatDuration(config.watch_progress_interval));
}

absl::Status CheckSessions(const Config& config) {
  if (config.session_ttl >= Config::kSessionTtlMin &&
      config.session_ttl <= Config::kSessionTtlMax) {
    return absl::OkStatus();
  }
  return Bad("--session-ttl={} is out of range: write 1m to 720h",
             absl::FormatDuration(config.session_ttl));
}

absl::Status CheckCluster(const Config& config) {
  // Of a cluster that is there, some may be learners.
  const size_t members_max =
      config.initial_cluster_state == ClusterState::kNew ? Config::kVotersMax : Config::kMembersMax;
  if (config.initial_cluster.size() > members_max) {
    return Bad("--initial-cluster names {} members: at most {} are allowed (3 or 5 are usual)",
               config.initial_cluster.size(), members_max);
  }
  const bool alone = config.initial_cluster.size() == 1;
  for (const ClusterMember& member : config.initial_cluster) {
    if (absl::Status status = CheckAdvertised("initial-cluster", member.peer_urls); !status.ok()) {
      return status;
    }
    for (const Url& url : member.peer_urls) {
      // Nobody dials the only member, so its port may be the system's choice.
      if (url.port == 0 && !alone) {
        return Bad("--initial-cluster: {}={} has port 0, which others cannot reach: write the port",
                   member.name, url.ToString());
      }
    }
  }
  const ClusterMember* self = Find(config.initial_cluster, config.name);
  if (self == nullptr) {
    return Bad(
        "--name={} is not in --initial-cluster (which has {}): use one of these names, or "
        "add {}={}",
        config.name, Joined(config.initial_cluster), config.name,
        Joined(config.initial_advertise_peer_urls));
  }
  std::vector<std::string> listed = ToStrings(self->peer_urls);
  std::vector<std::string> advertised = ToStrings(config.initial_advertise_peer_urls);
  std::ranges::sort(listed);
  std::ranges::sort(advertised);
  if (listed != advertised) {
    return Bad(
        "--initial-cluster lists {} at {}, but --initial-advertise-peer-urls is {}: make them "
        "equal",
        config.name, Joined(self->peer_urls), Joined(config.initial_advertise_peer_urls));
  }
  return absl::OkStatus();
}

absl::Status CheckToken(std::string_view token) {
  if (token.size() <= Config::kTokenBytesMax) return absl::OkStatus();
  return Bad("--initial-cluster-token has {} bytes: at most {} are allowed", token.size(),
             Config::kTokenBytesMax);
}

absl::Status CheckAdvertisedClientPorts(const Config& config) {
  const bool any_chosen_by_system =
      std::ranges::any_of(config.listen_client_urls, [](const Url& url) { return url.port == 0; });
  for (const Url& url : config.advertise_client_urls) {
    if (url.port == 0 && !any_chosen_by_system) {
      return Bad(
          "--advertise-client-urls: {} has port 0, which clients cannot reach: write the "
          "port",
          url.ToString());
    }
  }
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<std::vector<ClusterMember>> ParseInitialCluster(std::string_view text) {
  std::vector<ClusterMember> members;
  std::set<std::string> seen;
  for (const std::string_view item : base::SplitCommaList(text)) {
    const size_t equals = item.find('=');
    const std::string_view name = base::Trim(item.substr(0, equals));
    if (equals == std::string_view::npos || name.empty()) {
      return Bad(
          "'{}' is not NAME=URL: write for example "
          "a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380",
          base::EscapeForMessage(item));
    }
    absl::StatusOr<Url> url = ParseUrl(base::Trim(item.substr(equals + 1)));
    if (!url.ok()) return url.status();
    if (!seen.insert(url->ToString()).second) {
      return Bad("{} appears twice: each URL can belong to only one member", url->ToString());
    }
    auto member = std::ranges::find(members, name, &ClusterMember::name);
    if (member == members.end()) {
      member = members.insert(member, ClusterMember{.name = std::string(name), .peer_urls = {}});
    }
    member->peer_urls.push_back(*std::move(url));
  }
  return members;
}

std::vector<Url> Config::ServedUrls() const {
  std::vector<Url> urls = listen_client_urls;
  urls.insert(urls.end(), listen_client_http_urls.begin(), listen_client_http_urls.end());
  urls.insert(urls.end(), listen_metrics_urls.begin(), listen_metrics_urls.end());
  return urls;
}

bool Config::ServesTls() const { return std::ranges::any_of(ServedUrls(), &Url::tls); }

bool Config::HasPeerTls() const {
  const auto any_tls = [](const std::vector<Url>& urls) {
    return std::ranges::any_of(urls, &Url::tls);
  };
  return any_tls(listen_peer_urls) || any_tls(initial_advertise_peer_urls) ||
         std::ranges::any_of(initial_cluster, any_tls, &ClusterMember::peer_urls);
}

absl::Status Config::Complete() {
  if (data_dir.empty()) data_dir = name + ".holdfast";
  if (listen_client_urls.empty()) {
    listen_client_urls = {{.host = std::string(kDefaultHost), .port = kDefaultClientPort}};
  }
  if (listen_peer_urls.empty()) {
    listen_peer_urls = {{.host = std::string(kDefaultHost), .port = kDefaultPeerPort}};
  }
  if (absl::Status status = AdvertiseWhatListens("advertise-client-urls", "listen-client-urls",
                                                 listen_client_urls, &advertise_client_urls);
      !status.ok()) {
    return status;
  }
  if (const ClusterMember* self = Find(initial_cluster, name);
      self != nullptr && initial_advertise_peer_urls.empty()) {
    initial_advertise_peer_urls = self->peer_urls;
  }
  if (absl::Status status = AdvertiseWhatListens("initial-advertise-peer-urls", "listen-peer-urls",
                                                 listen_peer_urls, &initial_advertise_peer_urls);
      !status.ok()) {
    return status;
  }
  if (initial_cluster.empty()) {
    initial_cluster = {{.name = name, .peer_urls = initial_advertise_peer_urls}};
  }
  absl::StatusOr<CompactionPolicy> policy =
      ParseCompactionPolicy(auto_compaction_mode, auto_compaction_retention);
  if (!policy.ok()) return policy.status();
  compaction = *std::move(policy);
  return absl::OkStatus();
}

absl::Status Config::Validate() const {
  for (const absl::Status& status :
       {CheckName(name), CheckAdvertised("advertise-client-urls", advertise_client_urls),
        CheckAdvertised("initial-advertise-peer-urls", initial_advertise_peer_urls),
        CheckAdvertisedClientPorts(*this), CheckListen(*this), CheckCluster(*this),
        CheckToken(initial_cluster_token), CheckTimes(*this), CheckWatch(*this),
        CheckSessions(*this), CheckAuditLog(*this)}) {
    if (!status.ok()) return status;
  }
  return absl::OkStatus();
}

}  // namespace holdfast::server
