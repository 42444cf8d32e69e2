// What one member is told: etcd's flags, and a few of our own.
//
// A plain value. ParseCommandLine (server/config/flags.h) fills it from flags, environment and
// file, and has it completed and validated; everything below main takes the struct.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "base/password.h"
#include "server/config/compaction_policy.h"
#include "wire/net/url.h"
#include "wire/tls/tls_options.h"

namespace holdfast::server {

// One name of --initial-cluster with all its URLs.
struct ClusterMember {
  std::string name;
  std::vector<Url> peer_urls;
};

enum class ClusterState { kNew, kExisting };

// What a member does that finds its log or data damaged, or gone (server/start/repair.h).
enum class RepairMode {
  kAuto,    // has itself replaced under a new id, and copies the others' data
  kManual,  // says what to do, and stops
};

struct Config {
  // Limits. A request travels as one log entry, one message to each peer and one write: far larger
  // ones would hold up everybody else's.
  static constexpr uint64_t kRequestBytesMin = 1024;
  static constexpr uint64_t kRequestBytesMax = uint64_t{8} << 20;
  static constexpr uint64_t kTxnOpsMax = 100'000;
  static constexpr uint64_t kSnapshotCountMax = 100'000'000;
  static constexpr uint64_t kLogBytesMin = uint64_t{1} << 20;
  static constexpr uint64_t kLogBytesMax = uint64_t{1} << 40;
  // Slower than this no transfer would ever catch up with the log behind it.
  static constexpr uint64_t kSnapshotRateMin = uint64_t{64} << 10;
  static constexpr uint64_t kSnapshotRateMax = uint64_t{1} << 40;
  static constexpr uint64_t kMirrorRateMin = uint64_t{64} << 10;
  static constexpr uint64_t kMirrorRateMax = uint64_t{1} << 40;
  static constexpr uint64_t kMirrorLoadsMin = 4;  // so that each class has one
  static constexpr uint64_t kMirrorLoadsMax = 4096;
  static constexpr uint64_t kStoreMemoryMin = uint64_t{16} << 20;
  static constexpr uint64_t kStoreMemoryMax = uint64_t{1} << 42;
  static constexpr uint64_t kCacheBytesMin = uint64_t{1} << 20;
  static constexpr uint64_t kCacheBytesMax = uint64_t{1} << 42;
  static constexpr uint64_t kHistoryBytesMax = uint64_t{1} << 42;
  static constexpr uint64_t kClientConnectionsMin = 16;
  static constexpr uint64_t kClientConnectionsMax = 1'000'000;
  // Every voter more makes each write wait for more of them; learners only cost the leader's
  // network.
  static constexpr size_t kVotersMax = 9;
  static constexpr size_t kMembersMax = 64;
  static constexpr uint64_t kLeaderPriorityMax = 1000;
  static constexpr size_t kNameBytesMax = 128;
  static constexpr size_t kTokenBytesMax = 128;
  static constexpr absl::Duration kHeartbeatMin = absl::Milliseconds(10);
  static constexpr absl::Duration kElectionMax = absl::Seconds(50);
  // etcd's.
  static constexpr absl::Duration kWatchProgressMin = absl::Milliseconds(100);
  // Shorter than a client's retries a session would not outlive what it is for; longer, the memory
  // of clients that are gone adds up.
  static constexpr absl::Duration kSessionTtlMin = absl::Minutes(1);
  static constexpr absl::Duration kSessionTtlMax = absl::Hours(24 * 30);
  // Below this, one lost heartbeat and a slow disk write start an election.
  static constexpr int kElectionHeartbeatsMin = 5;
  static constexpr uint64_t kSelfSignedYearsMax = 100;
  static constexpr absl::Duration kAuthTokenTtlMax = absl::Hours(24 * 365 * 10);

  std::string name = "default";
  std::string site;  // empty: not set
  uint64_t leader_priority = 0;
  std::string data_dir;  // empty: NAME.holdfast

  // Empty lists are filled by Complete().
  std::vector<Url> listen_client_urls;
  std::vector<Url> advertise_client_urls;
  std::vector<Url> listen_client_http_urls;  // not empty: the client URLs serve gRPC alone
  std::vector<Url> listen_metrics_urls;      // may stay empty
  std::vector<Url> listen_peer_urls;
  std::vector<Url> initial_advertise_peer_urls;
  std::vector<ClusterMember> initial_cluster;
  ClusterState initial_cluster_state = ClusterState::kNew;
  std::string initial_cluster_token = "etcd-cluster";

  absl::Duration heartbeat_interval = absl::Milliseconds(100);
  absl::Duration election_timeout = absl::Seconds(1);
  uint64_t snapshot_count = 100'000;
  uint64_t log_bytes = uint64_t{256} << 20;
  uint64_t store_memory_bytes = 0;  // 0: by the machine (server/config/store_memory.h)
  uint64_t cache_bytes = 0;         // 0: a share of that
  uint64_t snapshot_rate_bytes = uint64_t{64} << 20;  // a second; 0: no limit
  uint64_t mirror_rate_bytes = uint64_t{128} << 20;   // a second, of whole copies; 0: no limit
  uint64_t mirror_loads = 32;                         // whole copies at once
  uint64_t max_client_connections = 32'768;
  uint64_t max_request_bytes = 1536 * 1024;
  uint64_t max_txn_ops = 128;
  int64_t quota_backend_bytes = 0;            // what the store may take; <= 0: no quota
  std::optional<int64_t> disk_reserve_bytes;  // what must stay free; none: space_guard.h; <= 0: off
  // As given; Complete() makes a policy of the two.
  std::string auto_compaction_mode;
  std::string auto_compaction_retention;
  CompactionPolicy compaction;
  uint64_t history_bytes = uint64_t{1} << 30;  // kept besides by the default policy (Changes H10)
  absl::Duration watch_progress_interval = absl::Minutes(10);
  absl::Duration session_ttl = absl::Hours(1);
  std::string log_level = "info";
  bool logs_json = false;
  absl::Duration slow_request = absl::Seconds(1);  // Zero turns the warning off.
  RepairMode repair = RepairMode::kAuto;
  bool batch_scheduling = true;  // while many writes are under way (server/start/thread_policy.h)
  // The last resort when a majority is lost for good: start from this member's data alone.
  bool force_new_cluster = false;

  // These are no settings. They say how the member was started, for the advice of `doctor`.
  std::string config_file;
  std::optional<bool> force_outside_file;  // force-new-cluster as a flag or a variable.
  bool is_in_kubernetes = false;

  bool ui = true;  // the operators' page, at /ui/
  // These count only if ServesTls() (TLS T1).
  TlsOptions client_tls;
  bool auto_tls = false;  // without a certificate, make one
  uint64_t self_signed_years = 1;
  std::vector<std::string> cors;            // origins in small letters, or "*"
  std::vector<std::string> host_whitelist;  // names in small letters, or "*"

  // These count only if HasPeerTls() (TLS T10). Then so do self_signed_years and the versions and
  // suites of client_tls, which are for both ports.
  TlsOptions peer_tls;
  bool peer_auto_tls = false;

  // These count only once there are users.
  bool auth_open_member_list = false;
  std::string auth_token = "simple";  // or jwt,OPTIONS: server/auth/jwt_tokens.h reads them
  absl::Duration auth_token_ttl = absl::Hours(24);
  int bcrypt_cost = base::kBcryptCostDefault;
  size_t password_min_length = 0;  // characters

  std::string root_password_file;
  std::string audit_log;  // a file, or "stderr"; empty: none

  // All that is listened on but the peer URLs: for clients, for their HTTP, and for metrics.
  std::vector<Url> ServedUrls() const;
  // One of them is https://.
  bool ServesTls() const;
  // A peer URL is https://: one to listen on, to advertise, or of --initial-cluster.
  bool HasPeerTls() const;

  // Derives what was not given: URLs from each other, the cluster from name and peer URLs, the data
  // directory from the name. InvalidArgument: something can not be derived.
  absl::Status Complete();
  // What the settings say of each other, and the name; numbers were checked when they were read.
  // REQUIRES: Complete() succeeded. InvalidArgument, with a text that says what to do.
  absl::Status Validate() const;
};

// --initial-cluster: NAME=URL, comma-separated; a name that stands several times has several URLs.
// Blanks around each part are fine, and so is a comma at the end.
absl::StatusOr<std::vector<ClusterMember>> ParseInitialCluster(std::string_view text);

}  // namespace holdfast::server
