#include "server/config/etcd_flags.h"

#include <algorithm>
#include <iterator>
#include <optional>

#include "server/config/flag_table.h"

namespace holdfast::server {
namespace {

// A flag that decides access, membership or the place of the data.
struct DecisiveEtcdFlag {
  std::string_view name;
  std::string_view obeyed;  // The value that asks for what every member does.
  std::string_view why_refused;
};

constexpr std::string_view kNoDiscovery =
    "holdfastd has no discovery: remove it, and list all members in --initial-cluster";
constexpr std::string_view kNoV2Api = "holdfastd serves only the v3 API: remove it";
constexpr std::string_view kNoOwnClient =
    "holdfastd never connects to a client port: remove it. A member presents --cert-file to "
    "clients, and --peer-client-cert-file to the members that it connects to";

constexpr DecisiveEtcdFlag kDecisiveEtcdFlags[] = {
    {"wal-dir", "",
     "holdfastd keeps its log in --data-dir: remove it, and put that directory on the log's disk"},
    {"discovery", "", kNoDiscovery},
    {"discovery-endpoints", "", kNoDiscovery},
    {"discovery-srv", "", kNoDiscovery},
    {"discovery-srv-name", "", kNoDiscovery},
    {"discovery-token", "", kNoDiscovery},
    {"proxy", "off", "holdfastd is always a member: remove it, or run holdfast-agent as a proxy"},
    {"enable-v2", "false", kNoV2Api},
    {"enable-v2v3", "", kNoV2Api},
    {"enable-grpc-gateway", "true",
     "the JSON gateway is always on: remove it. To keep the gateway off the client port, give it "
     "another with --listen-client-http-urls"},
    {"client-cert-file", "", kNoOwnClient},
    {"client-key-file", "", kNoOwnClient},
    {"peer-skip-client-san-verification", "true",
     "holdfastd never compares a member's source address with its certificate: remove it, and "
     "restrict the members with --peer-cert-allowed-cn or --peer-cert-allowed-hostname"},
    {"set-member-localaddr", "false",
     "the system chooses the source address of connections to other members: remove it"},
};

// A name that ends in '-' matches every flag that begins with it. Such a family must not contain a
// decisive flag, or it would also accept that flag's typos.
constexpr std::string_view kEtcdTuningFlags[] = {
    "backend-batch-interval",
    "backend-batch-limit",
    "backend-bbolt-freelist-type",
    "bootstrap-defrag-threshold-megabytes",
    "compact-hash-check-",
    "compaction-batch-limit",
    "compaction-sleep-interval",
    "corrupt-check-time",
    "discovery-cacert",
    "discovery-cert",
    "discovery-dial-timeout",
    "discovery-fallback",
    "discovery-insecure-",
    "discovery-keepalive-",
    "discovery-key",
    "discovery-password",
    "discovery-proxy",
    "discovery-request-timeout",
    "discovery-user",
    "distributed-tracing-",
    "downgrade-check-time",
    "enable-distributed-tracing",
    "enable-lease-checkpoint",
    "enable-lease-checkpoint-persist",
    "enable-log-rotation",
    "enable-pprof",
    "feature-gates",
    "grpc-keepalive-",
    "initial-corrupt-check",
    "initial-election-tick-advance",
    "log-outputs",
    "log-rotation-",
    "logger",
    "max-concurrent-streams",
    "max-learners",
    "max-snapshots",
    "max-wals",
    "memory-mlock",
    "pre-vote",
    "proxy-dial-timeout",
    "proxy-failure-wait",
    "proxy-read-timeout",
    "proxy-refresh-interval",
    "proxy-write-timeout",
    "raft-read-timeout",
    "raft-write-timeout",
    "snapshot-catch-up-entries",
    "snapshot-catchup-entries",
    "socket-",
    "stop-grpc-service-on-defrag",
    "strict-reconfig-check",
    "txn-mode-write-with-shared-buffer",
    "unsafe-no-fsync",
    "v2-deprecation",
    "warning-",
};

// Many flags have this prefix in one release of etcd, and lack it in the next.
std::string_view WithoutExperimental(std::string_view name) {
  constexpr std::string_view kExperimental = "experimental-";
  return name.starts_with(kExperimental) ? name.substr(kExperimental.size()) : name;
}

const DecisiveEtcdFlag* FindDecisiveEtcdFlag(std::string_view name) {
  const DecisiveEtcdFlag* const flag =
      std::ranges::find(kDecisiveEtcdFlags, WithoutExperimental(name), &DecisiveEtcdFlag::name);
  return flag == std::end(kDecisiveEtcdFlags) ? nullptr : flag;
}

}  // namespace

bool IsEtcdOnlyFlag(std::string_view name) {
  return FindDecisiveEtcdFlag(name) != nullptr || IsEtcdTuningFlag(name);
}

bool IsEtcdTuningFlag(std::string_view name) {
  const std::string_view plain = WithoutExperimental(name);
  return !IsKnownFlag(name) && std::ranges::any_of(kEtcdTuningFlags, [plain](std::string_view one) {
    return one.ends_with('-') ? plain.starts_with(one) : plain == one;
  });
}

std::string_view WhyEtcdFlagIsRefused(std::string_view name, std::string_view value) {
  const DecisiveEtcdFlag* const flag = FindDecisiveEtcdFlag(name);
  if (flag == nullptr || value == flag->obeyed) return "";
  const std::optional<bool> truth = BooleanIn(value);
  return truth.has_value() && truth == BooleanIn(flag->obeyed) ? "" : flag->why_refused;
}

}  // namespace holdfast::server
