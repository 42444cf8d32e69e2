// Examines one member and lists its clients, for diagnosis.h.
#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <map>
#include <set>

#include "base/shell_line.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "server/apply/state_machine.h"
#include "server/config/compaction_policy.h"
#include "server/doctor/client_census.h"
#include "server/doctor/diagnosis.h"
#include "server/doctor/history_checkup.h"
#include "server/doctor/session_checkup.h"
#include "server/request/client_access.h"

namespace holdfast::server {
namespace {

constexpr double kUsedShareMax = 0.8;
constexpr double kAmpleDiskBytes = 1 << 30;
constexpr absl::Duration kRecentHistory = CompactionPolicy::kDefaultPeriod;
constexpr double kConnectionsShareMax = 0.9;
constexpr size_t kCertificateNamesMax = 1000;
// A command's connection is shorter, and a mirror has begun to watch by then.
constexpr absl::Duration kLastingConnection = absl::Seconds(10);

class MemberExaminer {
 public:
  MemberExaminer(const MetricsRegistry& metrics, std::string_view name, const Platform& platform,
                 Problems* problems)
      : metrics_(metrics),
        name_(base::EscapeForMessage(name)),
        platform_(platform),
        problems_(problems) {}

  double Value(std::string_view metric, std::string_view label = "") const {
    for (const MetricSample& sample : metrics_.Read(metric)) {
      if (label.empty() || LabelOf(sample) == label) return sample.value;
    }
    return 0;
  }

  void CheckMember() const {
    if (Value("holdfast_peers_relayed") > 0) {
      Add("link-cut", "reaches another member only through a third",
          "Open the route between the peer ports in this list", "holdfastctl member list");
    }
    if (Value("holdfast_store_contested") > 0) {
      Add("contested", "belongs to a new store whose source is still running",
          "Stop it. Only if it is to replace its source, use `store keep` "
          "(docs/run/two-stores.md). This lists the stores",
          "holdfastctl store list");
    }
    if (Value("holdfast_tls_reload_failing") > 0) {
      Add("tls-file", "cannot load a TLS file, and would fail to restart",
          "Repair the file that its log names", platform_.show_log);
    }
    if (Value("holdfast_audit_failing") > 0) {
      Add("audit-log", "cannot write its audit log", "Remove the cause that its log names",
          platform_.show_log);
    }
    CheckPorts();
    CheckSpace();
    if (Value("process_open_fds") > kConnectionsShareMax * Value("holdfast_client_fds_max")) {
      AddWithRestart("connections", "has nearly reached its limit on connections",
                     "Raise max-client-connections and its limit on open files");
    }
    const std::vector<MetricSample> files = metrics_.Read("holdfast_tls_expiry_seconds");
    const auto first = std::ranges::min_element(files, {}, &MetricSample::value);
    if (first != files.end() && absl::Seconds(first->value) < kCertificateWarning) {
      Add("member-certificate",
          fmt::format("has a certificate in {} that {}", base::EscapeForMessage(LabelOf(*first)),
                      ExpiryText(absl::Seconds(first->value))),
          fmt::format("For a CA, see docs/run/tls.md. Otherwise {}", platform_.how_to_renew),
          platform_.renew_member.empty()
              ? ""
              : fmt::format("{} {}", platform_.renew_member, base::ShellWord(name_)));
    }
  }

  void CheckSettings(const MemberSetup& setup) const {
    if (!setup.forces_new_cluster()) return;
    Add("force-new-cluster",
        "has force-new-cluster in its settings, so a start can split it off, and it cannot repair "
        "itself",
        fmt::format("Remove the setting. If it is a flag or a variable, also {}",
                    platform_.how_to_restart),
        "");
  }

  void CheckPorts() const {
    if (Value("holdfast_exposed", "clients_without_auth") > 0) {
      Add("open-port", "lets any client on the network read and write every key",
          "Create users (docs/run/auth.md), and then run", "holdfastctl auth enable");
    }
    if (Value("holdfast_exposed", "plain_passwords") > 0) {
      AddWithRestart("open-port", "accepts passwords without encryption",
                     "Make all its listen-client-urls https:// (docs/run/tls.md)");
    }
    if (Value("holdfast_exposed", "plain_peers") > 0) {
      AddWithRestart("open-port", "lets any machine on the network act as a member",
                     "Give it peer certificates and only https:// peer URLs (docs/run/tls.md)");
    }
  }

  void CheckSpace() const {
    const double used =
        Value("holdfast_quota_used_bytes") / Value("etcd_server_quota_backend_bytes");
    const double free = Value("holdfast_disk_free_bytes");
    const double free_share = free / Value("holdfast_disk_size_bytes");
    const absl::Duration history = absl::Seconds(Value("holdfast_history_age_seconds"));
    constexpr std::string_view kFreeDisk =
        "Grow its disk, or remove other files from it, such as damaged-* in the data directory. "
        "This shows its space";
    // A paused member sees no deletion or compaction.
    if (Value("holdfast_paused_for_space") > 0) {
      Add("low-space", "has paused, because its disk is short of space", kFreeDisk,
          platform_.show_disk);
    } else if (used > kUsedShareMax) {
      Add("low-space",
          fmt::format("has used {:.0f} % of its quota or disk", 100 * std::min(used, 1.0)),
          "Grow the disk or quota-backend-bytes. Or stop the writer, and delete the keys that "
          "nobody needs. This lists the latest writes",
          "holdfastctl history", v1::Diagnosis::Problem::DATA);
    } else if (free_share < 1 - kUsedShareMax && free < kAmpleDiskBytes) {
      Add("low-space", fmt::format("has a disk that is {:.0f} % full", 100 * (1 - free_share)),
          kFreeDisk, platform_.show_disk, v1::Diagnosis::Problem::DATA);
    } else if (Value("holdfast_history_early_compactions_total") > 0 && history < kRecentHistory) {
      Add("low-space",
          fmt::format("has compacted recent history for lack of space, so a rollback reaches back "
                      "only {}",
                      RoughDuration(history)),
          "Grow the disks, or limit the rate of the busiest writer (docs/run/rules.md). "
          "This lists the latest writes",
          "holdfastctl history", v1::Diagnosis::Problem::WRITERS);
    }
  }

  void CheckPrefixes() const {
    std::map<MetricLabels, double> limits;
    for (const MetricSample& limit : metrics_.Read("holdfast_prefix_limit"))
      limits[limit.labels] = limit.value;
    for (const MetricSample& use : metrics_.Read("holdfast_prefix_use")) {
      const double limit = limits[use.labels];
      if (limit == 0 || use.value < kUsedShareMax * limit) continue;
      const std::string prefix = LabelOf(use);
      const std::string& resource = use.labels.back().second;
      // The label of a prefix with unusual bytes is escaped, so it would name other keys.
      const bool is_exact = prefix.find('\\') == std::string::npos;
      AddProblem(
          {"prefix-limit", prefix,
           fmt::format("{} has {:.0f} of at most {:.0f} {}", prefix, use.value, limit, resource),
           "Stop its writer, or delete the keys that nobody needs. Only if the growth is intended "
           "and the store has room, raise the limit with `rule set`. This lists its latest "
           "writes",
           base::ShellLine("holdfastctl history", is_exact ? prefix : "PREFIX", ""),
           is_exact ? v1::Diagnosis::Problem::PREFIX_WRITERS : v1::Diagnosis::Problem::NONE,
           UnescapedStartOf(prefix)},
          problems_);
    }
    for (const MetricSample& overdue : metrics_.Read("holdfast_rollout_overdue_seconds")) {
      if (overdue.value == 0) continue;
      const std::string prefix = LabelOf(overdue);
      AddProblem({"rollout-stuck", prefix,
                  fmt::format("the next step of the rollout of {} is {} overdue", prefix,
                              RoughDuration(absl::Seconds(overdue.value))),
                  "Provide what it waits for. Only if the change is not wanted, use `rollout "
                  "halt`. This shows its state",
                  base::ShellLine("holdfastctl rollout status", prefix, ""),
                  v1::Diagnosis::Problem::NONE, UnescapedStartOf(prefix)},
                 problems_);
    }
  }

 private:
  static std::string LabelOf(const MetricSample& sample) {
    return sample.labels.empty() ? "" : sample.labels.front().second;
  }
  // Whoever may read this start of a label may read all of the prefix that it stands for.
  static std::string_view UnescapedStartOf(std::string_view label) {
    return label.substr(0, label.find('\\'));
  }
  void Add(std::string_view kind, std::string_view text, std::string_view advice,
           std::string_view command,
           v1::Diagnosis::Problem::Cause cause = v1::Diagnosis::Problem::NONE) const {
    AddMemberProblem({kind, name_, text, advice, command, cause}, problems_);
  }
  void AddWithRestart(std::string_view kind, std::string_view text, std::string_view change) const {
    Add(kind, text, fmt::format("{}, and {}", change, platform_.how_to_restart), platform_.restart);
  }

  const MetricsRegistry& metrics_;
  const std::string name_;
  const Platform platform_;
  Problems* const problems_;
};

auto AllMirrorWatches(ClientTable& clients) {
  return clients.watches().Select([](const std::string&) { return true; }, /*prompt=*/0, {});
}

void AddAccessToCheckup(const MemberContext& member, ClientTable& clients, v1::Checkup* checkup) {
  std::set<std::string> mirror_peers;
  for (const auto& [prefix, peers] : AllMirrorWatches(clients)) {
    for (const auto& [peer, count] : peers) mirror_peers.insert(peer);
  }
  clients.Visit([&](const auto&, std::string_view peer, auto) { mirror_peers.emplace(peer); });
  std::vector<ClientAccess::Connection> connections = member.access->connections();
  std::ranges::sort(connections, {}, &ClientAccess::Connection::expires);
  std::map<std::string_view, v1::Checkup::Certificate*> by_name;
  for (const ClientAccess::Connection& one : connections) {
    if (by_name.size() == kCertificateNamesMax && !by_name.contains(one.name)) continue;
    v1::Checkup::Certificate*& certificate = by_name[one.name];
    if (certificate == nullptr) {
      certificate = checkup->add_certificates();
      certificate->set_name(one.name);
      certificate->set_host(HostOfPeer(one.peer));
      certificate->set_seconds_left(absl::ToInt64Seconds(one.expires - member.runtime->WallTime()));
    }
    if (mirror_peers.contains(one.peer)) certificate->set_has_mirror(true);
    if (member.runtime->Now() - one.opened_at > kLastingConnection)
      certificate->set_lasting(certificate->lasting() + 1);
  }
  const auto add = [&](const ClientAccess::Client& client, const ClientAccess::Rejection& known) {
    const bool is_of_store = client.credential.starts_with(ClientAccess::kStoreCredential);
    if (is_of_store &&
        client.credential != ClientAccess::CredentialOfStore(member.machine->store_id()))
      return;
    v1::Checkup::Rejection* const rejection = checkup->add_rejections();
    rejection->set_name(client.name);
    rejection->set_host(client.host);
    rejection->set_credential(is_of_store ? std::string(ClientAccess::kStoreCredential)
                                          : client.credential);
    rejection->set_why(known.why);
    rejection->set_count(known.count);
    rejection->set_ms_ago(absl::ToInt64Milliseconds(member.runtime->Now() - known.last_at));
  };
  for (const auto& [client, known] : member.access->rejections()) add(client, known);
  for (const auto& [client, time] : member.access->acceptances()) add(client, {"", 0, time});
}

// Returns the part of a report that the clients of a service usually have in common.
v1::ReportRequest CommonPartOf(const v1::ReportRequest& report) {
  v1::ReportRequest common;
  common.set_name(report.name());
  common.set_is_site_agent(report.is_site_agent());
  if (report.has_callers()) common.set_callers(0);
  if (report.has_site()) *common.mutable_site() = report.site();
  *common.mutable_never_stale() = report.never_stale();
  *common.mutable_former_prefixes() = report.former_prefixes();
  // Each client shuffles its endpoints.
  auto& endpoints = *common.mutable_endpoints() = report.endpoints();
  std::sort(endpoints.begin(), endpoints.end(),
            [](const auto& a, const auto& b) { return a.address() < b.address(); });
  for (v1::PrefixReport& mirror : *common.mutable_prefixes() = report.prefixes()) {
    if (mirror.denied() && mirror.revision() == 0) mirror.set_source("default");  // It has no data.
    mirror.clear_revision();
    mirror.clear_records();
    mirror.clear_bytes();
    mirror.clear_limits();
    // Only a live value that is rejected, and that has a default, matters to the diagnosis.
    const auto is_irrelevant = [&mirror](const v1::PrefixReport::LiveKey& live) {
      return live.is_needed() ||
             !mirror.refused_why().starts_with(base::Printable(live.key()) + ": ");
    };
    auto& live_keys = *mirror.mutable_live_keys();
    live_keys.erase(std::remove_if(live_keys.begin(), live_keys.end(), is_irrelevant),
                    live_keys.end());
  }
  return common;
}

}  // namespace

void AddClientsToCheckup(ClientTable& clients, absl::Duration now, v1::Checkup* checkup) {
  constexpr size_t kTagAndLengthBytes = 4;
  checkup->set_names_prefixes(true);
  checkup->set_uptime_ms(absl::ToInt64Milliseconds(clients.uptime()));
  checkup->set_has_restarted(clients.has_restarted());
  size_t bytes = checkup->ByteSizeLong();
  std::map<std::string, int> indexes;
  std::set<std::string> reporting_peers;
  clients.VisitRemembered([&](const v1::ReportRequest& report, const std::string& peer,
                              const ClientTable::Presence& presence) {
    reporting_peers.insert(peer);
    if (checkup->is_truncated()) return;
    v1::ReportRequest common = CommonPartOf(report);
    const auto [index, is_new] =
        indexes.try_emplace(common.SerializeAsString(), checkup->reports_size());
    v1::Checkup::Client client;
    client.set_id(Fnv1a(report.client_id()));
    client.set_report(index->second);
    client.set_heard_ms_ago(absl::ToInt64Milliseconds(presence.heard_ago));
    client.set_known_seconds(absl::ToInt64Seconds(presence.known_for));
    client.set_is_connected(presence.is_connected);
    client.set_has_left(presence.has_left);
    client.set_host(HostOfPeer(peer));
    bytes += kTagAndLengthBytes + client.ByteSizeLong() +
             (is_new ? kTagAndLengthBytes + index->first.size() : 0);
    if (bytes > kCensusBytesMax) return checkup->set_is_truncated(true);
    if (is_new) *checkup->add_reports() = std::move(common);
    *checkup->add_clients() = std::move(client);
  });
  if (clients.HasOverflowed()) checkup->set_is_truncated(true);
  std::set<std::string> unreported;
  for (const auto& [prefix, peers] : AllMirrorWatches(clients)) {
    v1::Checkup::Unreported mirrors;
    for (const auto& [peer, count] : peers) {
      if (!reporting_peers.contains(peer)) mirrors.set_count(mirrors.count() + count);
    }
    if (mirrors.count() == 0) continue;
    unreported.insert(prefix);
    checkup->set_unreported(checkup->unreported() + mirrors.count());
    mirrors.set_prefix(prefix.substr(0, ClientTable::kPrefixBytesMax));
    bytes += kTagAndLengthBytes + mirrors.ByteSizeLong();
    bytes > kCensusBytesMax ? checkup->set_is_truncated(true)
                            : checkup->mutable_unreported_by_prefix()->Add(std::move(mirrors));
  }
  clients.watches().Select([&](const std::string& prefix) { return unreported.contains(prefix); },
                           /*prompt=*/1, now);
}

v1::Checkup TakeCheckup(const MemberContext& member, const MetricsRegistry& metrics,
                        ClientTable& clients, const MemberSetup& setup) {
  v1::Checkup checkup;
  checkup.set_author(member.ids.self.value);
  checkup.set_has_joined(setup.has_joined);
  checkup.set_omits_check_ins(setup.omits_check_ins());
  const std::optional<MemberAttributes> self = member.machine->member(member.ids.self.value);
  const MemberExaminer examiner(
      metrics, self.has_value() ? self->name : fmt::format("{:x}", member.ids.self.value),
      setup.platform, checkup.mutable_problems());
  examiner.CheckSettings(setup);
  examiner.CheckMember();
  if (examiner.Value("etcd_server_is_leader") > 0) examiner.CheckPrefixes();
  CheckHistoryLimits(member, metrics, checkup.mutable_problems());
  if (examiner.Value("etcd_server_is_leader") > 0)
    CheckWriteSessions(member, metrics, checkup.mutable_problems());
  if (const double backup = examiner.Value("holdfast_backup_last_success_timestamp_seconds");
      backup > 0)
    checkup.set_backup_age_seconds(
        std::abs(absl::ToUnixSeconds(member.runtime->WallTime()) - static_cast<int64_t>(backup)));
  for (const MetricSample& port : metrics.Read("holdfast_tls_revoked_certificates")) {
    (*checkup.mutable_revoked_certificates())[port.labels.front().second] =
        static_cast<uint64_t>(port.value);
  }
  if (member.access != nullptr) AddAccessToCheckup(member, clients, &checkup);
  AddClientsToCheckup(clients, member.runtime->Now(), &checkup);
  return checkup;
}

}  // namespace holdfast::server
