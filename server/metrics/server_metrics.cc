#include "server/metrics/server_metrics.h"

#include <fmt/format.h>

#include <string>

#include "base/log_queue.h"
#include "base/version.h"
#include "server/metrics/process_metrics.h"
#include "wire/etcd/api_version.h"

namespace holdfast::server {
namespace {

double Number(uint64_t value) { return static_cast<double>(value); }
double YesNo(bool yes) { return yes ? 1 : 0; }

std::vector<std::string> CountedServices() {
  return {"etcdserverpb.KV",          "etcdserverpb.Watch",
          "etcdserverpb.Lease",       "etcdserverpb.Cluster",
          "etcdserverpb.Maintenance", "etcdserverpb.Auth",
          "v3electionpb.Election",    "v3lockpb.Lock",
          "holdfast.v1.Mirror",       "holdfast.v1.Sessions",
          "holdfast.v1.Exchange",     "holdfast.v1.Members"};
}

}  // namespace

ServerMetrics::ServerMetrics(const MemberContext& member, const storage::LogStore* log,
                             const StorageMetrics* storage, int clients_end)
    : member_(member), log_(log), storage_(storage), rpcs_(CountedServices()) {
  member_.machine->AddListener(&applied_);
  RegisterIdentity();
  RegisterRaft();
  RegisterFreshness();
  RegisterStore();
  rpcs_.Register(&registry_);
  AddProcessMetrics(&registry_);
  registry_.AddCounterOf("holdfast_log_lines_dropped_total",
                         "Log lines that standard error did not accept.",
                         [] { return Number(base::DroppedLogLines()); });
  AddConnectionMetrics(&clients_, &peers_, clients_end, &registry_);
}

double ServerMetrics::LeaderChanges() {
  const raft::NodeStatus status = member_.node->status();
  std::lock_guard lock(mutex_);
  if (status.leader && status.term.value != led_term_) {
    led_term_ = status.term.value;
    ++leader_changes_;
  }
  return Number(leader_changes_);
}

void ServerMetrics::RegisterRaft() {
  raft::RaftNode* node = member_.node;
  registry_.AddGauge("etcd_server_has_leader",
                     "Whether or not a leader exists. 1 is existence, 0 is not.",
                     [node] { return YesNo(static_cast<bool>(node->status().leader)); });
  registry_.AddGauge("etcd_server_is_leader",
                     "Whether or not this member is a leader. 1 if is, 0 otherwise.",
                     [node] { return YesNo(node->status().role == raft::Role::kLeader); });
  registry_.AddGauge("etcd_server_is_learner",
                     "Whether or not this member is a learner. 1 if is, 0 otherwise.",
                     [node] { return YesNo(node->status().is_learner); });
  registry_.AddCounterOf("etcd_server_leader_changes_seen_total",
                         "The number of leader changes seen.", [this] { return LeaderChanges(); });
  registry_.AddGauge("etcd_server_proposals_committed_total",
                     "The total number of consensus proposals committed.",
                     [node] { return Number(node->status().commit.value); });
  registry_.AddGauge("etcd_server_proposals_applied_total",
                     "The total number of consensus proposals applied.",
                     [node] { return Number(node->status().applied.value); });
  registry_.AddGauge("etcd_server_proposals_pending",
                     "The current number of pending proposals to commit.", [node] {
                       const raft::NodeStatus status = node->status();
                       return Number(status.last.value - status.commit.value);
                     });
  registry_.AddCounterOf("holdfast_follower_commits_total",
                         "Log entries that this member committed as a follower, without waiting "
                         "for the leader's commit index.",
                         [node] { return Number(node->status().follower_commits); });
  registry_.AddSamples("holdfast_proposals_repeated_total",
                       "Forwarded writes that this member queued to propose again.",
                       MetricKind::kCounter, [node] {
                         const raft::NodeStatus status = node->status();
                         return std::vector<MetricSample>{
                             {{{"reason", "lost"}}, Number(status.proposals_lost)},
                             {{{"reason", "rejected"}}, Number(status.proposals_rejected)}};
                       });
  registry_.AddSamples("holdfast_leader_cost_seconds",
                       "How long a write would take if this member were the leader.",
                       MetricKind::kGauge, [node] {
                         const absl::Duration cost = node->status().placement.cost;
                         std::vector<MetricSample> samples;
                         if (cost < absl::InfiniteDuration()) {
                           samples.push_back({{}, absl::ToDoubleSeconds(cost)});
                         }
                         return samples;
                       });
  registry_.AddCounterOf("holdfast_leader_moves_total",
                         "How often this member began to hand leadership to a better placed voter.",
                         [node] { return Number(node->status().placement.moves); });
  registry_.AddGauge("holdfast_leader_pinned",
                     "1 if this member leads because an operator chose it with move-leader.",
                     [node] { return node->status().placement.pinned ? 1.0 : 0.0; });
  registry_.AddGauge("holdfast_leader_pause_seconds",
                     "Time until leadership may move by itself again.",
                     [node] { return absl::ToDoubleSeconds(node->status().placement.pause_left); });
  registry_.AddGauge("holdfast_raft_term", "Current Raft term of this member.",
                     [node] { return Number(node->status().term.value); });
  registry_.AddGauge("holdfast_applied_index",
                     "Index of the last log entry applied to this member's store.",
                     [node] { return Number(node->status().applied.value); });
  registry_.AddGauge("holdfast_leaderless_seconds",
                     "Time since this member last had a leader; 0 while it has one.",
                     [node] { return absl::ToDoubleSeconds(node->status().leaderless); });
  registry_.AddSamples("holdfast_peer_match_index",
                       "On the leader: the highest log index replicated to each other member.",
                       MetricKind::kGauge, [node] {
                         std::vector<MetricSample> samples;
                         for (const raft::RaftNode::PeerStatus& peer : node->peers()) {
                           samples.push_back({{{"peer", fmt::format("{:x}", peer.id.value)}},
                                              Number(peer.match.value)});
                         }
                         return samples;
                       });
  registry_.AddSamples(
      "holdfast_peer_active",
      "On the leader: 1 if the member responded within an election timeout.", MetricKind::kGauge,
      [node] {
        std::vector<MetricSample> samples;
        for (const raft::RaftNode::PeerStatus& peer : node->peers()) {
          samples.push_back({{{"peer", fmt::format("{:x}", peer.id.value)}}, YesNo(peer.active)});
        }
        return samples;
      });
  registry_.AddSamples("holdfast_peer_paused",
                       "On the leader: 1 if the member last reported that it has paused.",
                       MetricKind::kGauge, [node] {
                         std::vector<MetricSample> samples;
                         for (const raft::RaftNode::PeerStatus& peer : node->peers())
                           samples.push_back({{{"peer", fmt::format("{:x}", peer.id.value)}},
                                              YesNo(peer.is_paused)});
                         return samples;
                       });
}

void ServerMetrics::RegisterStore() {
  KvStateMachine* machine = member_.machine;
  registry_.AddHistogram("etcd_disk_wal_fsync_duration_seconds",
                         "The latency distributions of fsync called by WAL.",
                         &storage_->log_append);
  registry_.AddHistogram("etcd_disk_backend_commit_duration_seconds",
                         "The latency distributions of commit called by backend.",
                         &storage_->apply);
  registry_.AddCounter("holdfast_store_flushes_total",
                       "Store flushes started in order to truncate the Raft log.",
                       &storage_->flushes);
  registry_.AddGauge("holdfast_store_format", "The format that the store writes.",
                     [machine] { return Number(machine->store_format()); });
  registry_.AddGauge("holdfast_log_bytes", "Bytes of the Raft log on disk.",
                     [log = log_] { return Number(log->disk_bytes()); });
  for (const char* name :
       {"etcd_mvcc_db_total_size_in_bytes", "etcd_debugging_mvcc_db_total_size_in_bytes"}) {
    registry_.AddGauge(name, "Total size of the underlying database physically allocated in bytes.",
                       [machine] { return Number(machine->store()->disk_bytes()); });
  }
  registry_.AddGauge("etcd_mvcc_db_total_size_in_use_in_bytes",
                     "Total size of the underlying database logically in use in bytes.",
                     [machine] { return Number(machine->store()->in_use_bytes()); });
  registry_.AddGauge("etcd_debugging_mvcc_current_revision", "The current revision of store.",
                     [machine] { return static_cast<double>(machine->applied_state().revision); });
  registry_.AddGauge(
      "etcd_debugging_mvcc_compact_revision", "The revision of the last compaction in store.",
      [machine] { return static_cast<double>(machine->applied_state().compact_revision); });
  registry_.AddSamples(
      "holdfast_alarm", "Active alarms, by member.", MetricKind::kGauge, [machine] {
        std::vector<MetricSample> samples;
        const AlarmSet alarms = machine->alarms();
        for (const AlarmSet::Alarm& alarm : alarms.alarms()) {
          samples.push_back(
              {{{"member", fmt::format("{:x}", alarm.first)},
                {"type", alarm.second == AlarmType::kNoSpace ? "NOSPACE" : "CORRUPT"}},
               1});
        }
        return samples;
      });
  const auto answered = [this](const char* name, const char* help, const char* method) {
    registry_.AddCounterOf(name, help,
                           [rpcs = &rpcs_, method] { return Number(rpcs->Succeeded(method)); });
  };
  registry_.AddCounter("etcd_mvcc_put_total", "Total number of puts seen by this member.",
                       &applied_.puts);
  registry_.AddCounter("etcd_mvcc_delete_total", "Total number of deletes seen by this member.",
                       &applied_.deletes);
  answered("etcd_mvcc_range_total", "Total number of ranges seen by this member.",
           "/etcdserverpb.KV/Range");
  answered("etcd_mvcc_txn_total", "Total number of txns seen by this member.",
           "/etcdserverpb.KV/Txn");
}

void ServerMetrics::RegisterIdentity() {
  const auto constant = [this](const char* name, const char* help, MetricLabels labels) {
    registry_.AddSamples(name, help, MetricKind::kGauge, [labels = std::move(labels)] {
      return std::vector<MetricSample>{{labels, 1}};
    });
  };
  constant("etcd_server_id", "Server or member ID in hexadecimal format. 1 for 'server_id' label.",
           {{"server_id", fmt::format("{:x}", member_.ids.self.value)}});
  constant("etcd_server_version",
           "Which version is running. 1 for 'server_version' label with current version.",
           {{"server_version", std::string(kEtcdApiVersion)}});
  constant("etcd_cluster_version",
           "Which version is running. 1 for 'cluster_version' label with current cluster version.",
           {{"cluster_version", std::string(kEtcdClusterVersion)}});
  constant("holdfast_build_info", "Always 1. The 'version' label holds the Holdfast version.",
           {{"version", base::Version()}});
}

void ServerMetrics::RegisterFreshness() {
  registry_.AddGauge(
      "holdfast_age_seconds",
      "Upper bound on the age of this member's data; absent while the age is unknown.",
      [this]() -> std::optional<double> {
        const std::optional<raft::Claim> claim = member_.node->claim();
        if (!claim.has_value()) return std::nullopt;
        return absl::ToDoubleSeconds(claim->AgeAt(member_.runtime->Sample()));
      });
}

}  // namespace holdfast::server
