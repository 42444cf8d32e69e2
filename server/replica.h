// One copy of the replicated state, with all that keeps it like the others': the data directory,
// the log, the state machine, the Raft node and its transport; and the way to it, the pipeline
// behind an admission.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "replication/freshness_record.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/config/config.h"
#include "server/config/data_dir.h"
#include "server/maintenance/space_guard.h"
#include "server/members/history_check.h"
#include "server/members/own_store.h"
#include "server/metrics/measured_storage.h"
#include "server/peers/peer_transport.h"
#include "server/request/admission.h"
#include "server/request/alarm_watch.h"
#include "server/request/answer.h"
#include "server/request/request_pipeline.h"
#include "server/start/identity.h"
#include "server/start/restore_import.h"
#include "storage/log_store.h"

namespace holdfast::server {

class Replica {
 public:
  struct Options {
    base::Runtime* runtime = nullptr;
    Config config;
    Messenger* messenger = nullptr;  // once this has run, stopped before it is destroyed
    int store_files_max = 0;         // that RocksDB keeps open
    std::optional<RestorePlan>
        restore;  // what the data directory is to be filled from, if anything
    std::function<void()> on_removed;
    std::function<void(const protocol::StoreId& newer)> on_replaced;
    std::function<void(const absl::Status&)> on_fatal;
  };
  // Finds out who this member is, and opens what it has. Nothing runs before Run(): whoever listens
  // to the state machine says so until then. Errors: a text for the operator, perhaps with a
  // storage::Damage; nothing is left open.
  static absl::StatusOr<std::unique_ptr<Replica>> Open(Options options);
  ~Replica() { Stop(); }

  void Run();
  // Until the log is replayed up to what this member knew to be committed, so that its first
  // answers are not older than its last ones. Bounded, because old answers (their age is told) are
  // better than none.
  void WaitForReplay() const;
  // The level was above 0 when this member started, and it has not yet applied what was committed
  // when it joined, or what it knew to be committed before it restarted: its store may be of a time
  // before auth was on, and is for no client's eyes. Once false, it stays so. Any thread, cheap.
  bool awaits_rights() const;

  MemberIds ids() const { return {.cluster_id = identity_.cluster_id, .self = identity_.self}; }
  protocol::StoreId store() const;
  // True from the start of a restored member that replaces its source only by presumption, until
  // EndWaitForSource. Meanwhile it names no store to its peers, so it stops nobody.
  bool waits_for_source() const { return waits_for_source_; }
  void EndWaitForSource() { waits_for_source_ = false; }
  const Predecessor& predecessor() const { return identity_.predecessor; }
  const SpaceLimits& space_limits() const { return space_limits_; }
  const DataDir& data_dir() const { return *data_dir_; }
  const storage::LogStore* log() const { return log_.get(); }
  const StorageMetrics* metrics() const { return &metrics_; }
  raft::RaftNode* node() const { return node_.get(); }
  KvStateMachine* machine() const { return machine_.get(); }
  RequestPipeline* pipeline() const { return pipeline_.get(); }
  Admission* admission() const { return admission_.get(); }

  // So that a planned stop costs the cluster no election: looks for a successor, for `at_most`.
  // Clients are served meanwhile: what they ask for waits for the successor, and goes on to it.
  void HandOver(absl::Duration at_most);
  Topology topology() const { return transport_->topology(); }
  const PeerTraffic& peer_traffic() const { return *peer_traffic_; }
  NodeId NextHop(NodeId to) const { return transport_->NextHop(to); }
  // Ends the peers' streams, before the messenger stops.
  void LeavePeers() { transport_->Stop(); }
  // After both ports are closed. Idempotent.
  void Stop();

 private:
  explicit Replica(Options options) : options_(std::move(options)) {}
  absl::Status OpenDataDir();
  absl::Status RaiseLevel(uint32_t level);
  absl::Status OpenMachine();
  absl::Status OpenLog();
  absl::Status OpenTransport();
  absl::Status OpenNode();
  Index IndexOfRights() const;

  const Options options_;
  Identity identity_;
  SpaceLimits space_limits_;
  Index rights_at_;  // what awaits_rights() waits for
  mutable std::atomic<bool> has_rights_{false};
  // In the order of their creation; destroyed the other way round.
  std::unique_ptr<DataDir> data_dir_;
  std::unique_ptr<RequestPipeline> pipeline_;
  std::unique_ptr<KvStateMachine> machine_;
  std::unique_ptr<storage::LogStore> log_;
  Index known_commit_;  // as recovered; a hint
  std::optional<OwnStore> own_store_;
  std::atomic<bool> waits_for_source_ = false;
  std::optional<HistoryCheck> history_;
  std::unique_ptr<raft::FreshnessFile> freshness_file_;
  const std::shared_ptr<PeerTraffic> peer_traffic_ = std::make_shared<PeerTraffic>();
  std::unique_ptr<PeerTransport> transport_;
  StorageMetrics metrics_{options_.runtime};
  std::unique_ptr<storage::LogStore> measured_log_;
  std::unique_ptr<raft::StateMachine> measured_machine_;
  std::unique_ptr<raft::RaftNode> node_;
  std::unique_ptr<AlarmWatch> alarm_watch_;
  std::unique_ptr<Admission> admission_;
};

}  // namespace holdfast::server
