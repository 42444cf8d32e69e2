// A member's copy of the replicated state, with everything that keeps it in sync with the other
// members: the data directory, the Raft log, the state machine, the Raft node and its transport. It
// also owns admission control and the request pipeline, through which requests reach the Raft node.
//
// To start, call Open and Run, open the peer port, and call WaitForReplay before serving clients.
// To stop, call TransferLeadership, close the client port and the peer port, call DisconnectPeers,
// stop the messenger, and call Stop.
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
#include "server/request/request_pipeline.h"
#include "server/request/response_helpers.h"
#include "server/start/identity.h"
#include "server/start/restore_import.h"
#include "storage/log_store.h"

namespace holdfast::server {

class Replica {
 public:
  struct Options {
    base::Runtime* runtime = nullptr;
    Config config;
    // Carries the calls between members. Once the replica has run, the messenger must be stopped
    // before the replica is destroyed.
    Messenger* messenger = nullptr;
    int store_files_max = 0;             // The most files that RocksDB keeps open.
    std::optional<RestorePlan> restore;  // The backup to import into the data directory, if any.
    // Called once when another member reports that this one was removed from the cluster. It runs
    // on the messenger's event loop, and must not block.
    std::function<void()> on_removed;
    // Called instead, possibly more than once, if a restore or a forced recovery has replaced this
    // member's cluster. `newer` is unknown if an earlier release reported that.
    std::function<void(const protocol::StoreId& newer)> on_replaced;
    // Called if this member's store is not in use yet, and meets an older one that has a leader.
    std::function<void(const protocol::StoreId& source)> on_contested;
    // Must stop the process. It is called if the disk fails or the data is found to be damaged.
    std::function<void(const absl::Status&)> on_fatal;
    // Asks for a restart of the server, at which the store is replaced. It may be null.
    std::function<void()> on_outdated = nullptr;
    // As in KvStateMachine::Options.
    std::function<void(std::shared_ptr<const base::CertificateSet>)> on_revoked = nullptr;
  };
  // Determines this member's identity and opens its data. Nothing runs until Run(), so listeners of
  // the state machine must register before that call.
  //
  // An error has a message for the operator and may carry a storage::Damage. After an error,
  // nothing is left open.
  static absl::StatusOr<std::unique_ptr<Replica>> Open(Options options);
  ~Replica() { Stop(); }

  // Starts the Raft node, and returns. It also starts the transport, unless the data directory is
  // tentative.
  void Run();
  // Confirms a tentative data directory, and starts the transport (start/founding.h).
  absl::Status TakePart();
  // Blocks until the log is replayed up to the last commit index that this member knew, so that its
  // first responses after a restart are not older than its last ones before it. The wait has a time
  // limit, because stale responses, which report their age, are better than none.
  void WaitForReplay() const;
  // Returns true if the store has had a user or a role, or if this member has joined a cluster that
  // may have some and has not caught up yet. The store is flushed with its first user or role, so
  // the result does not depend on a replay of the log.
  bool may_have_users() const;
  // Returns true while the key-value data may still be in a state from before auth was enabled, and
  // so must not be served to clients. That is the case if may_have_users() was true when this
  // member started, and the member has not yet applied what was committed when it joined, or what
  // it knew to be committed before it restarted. Once the result is false, it stays false. Cheap
  // and thread-safe.
  bool awaits_permissions() const;

  const Identity& identity() const { return identity_; }
  MemberIds ids() const { return {.cluster_id = identity_.cluster_id, .self = identity_.self}; }
  // Returns the id of the store that this member belongs to, which may not be known yet. Here a
  // store is one incarnation of the cluster, which lasts until a restore or a forced recovery
  // replaces it.
  protocol::StoreId store() const;
  // Returns the store that this cluster replaces, if it was restored from a backup.
  const Predecessor& predecessor() const { return identity_.predecessor; }
  // Whether the member was added to a running cluster, instead of founding it.
  bool has_joined() const { return identity_.joined.known() || identity_.joined_at != Index(); }
  // Whether the member has started with data, from an earlier run or from a backup.
  bool has_restarted() const { return has_restarted_; }
  // The replica owns the objects that these return, and none of the pointers is null.
  const SpaceLimits& space_limits() const { return space_limits_; }
  const DataDir& data_dir() const { return *data_dir_; }
  const storage::LogStore* log() const { return log_.get(); }
  const StorageMetrics* metrics() const { return &metrics_; }
  raft::RaftNode* node() const { return node_.get(); }
  const raft::FreshnessFile* freshness_file() const { return freshness_file_.get(); }
  KvStateMachine* machine() const { return machine_.get(); }
  RequestPipeline* pipeline() const { return pipeline_.get(); }
  Admission* admission() const { return admission_.get(); }

  // Returns about how much a truncation of the Raft log would free. Thread-safe.
  uint64_t OldLogBytes() const;
  // Returns whether the Raft log is longer than that of a member at rest. Thread-safe.
  bool HasLongLog() const;

  // If this member is the leader, tries for up to `timeout` to transfer leadership, so that a
  // planned stop does not cause an election. Clients are still served in that time: their requests
  // wait for the new leader and are forwarded to it.
  void TransferLeadership(absl::Duration timeout);
  // Returns the sites (data centers) of the members, and the round trips and relays to them.
  Topology topology() const { return transport_->topology(); }
  const PeerTraffic& peer_traffic() const { return *peer_traffic_; }
  // Returns the member that relays messages to `to`, or `to` itself if no relay is needed.
  NodeId NextHop(NodeId to) const { return transport_->NextHop(to); }
  // Closes the Raft streams to the other members. Call it before the messenger stops.
  void DisconnectPeers() { transport_->Stop(); }
  // Stops the request pipeline, the transport and the Raft node. Call this after the client port
  // and the peer port are closed. Idempotent.
  void Stop();

 private:
  explicit Replica(Options options) : options_(std::move(options)) {}
  absl::Status OpenDataDir();
  absl::Status RaiseClusterVersion(uint32_t level);
  absl::Status OpenMachine();
  absl::Status OpenLog();
  absl::Status OpenTransport();
  absl::Status OpenNode();
  void OnSnapshotTooLarge(uint64_t bytes) const;
  Index IndexOfPermissions() const;

  const Options options_;
  Identity identity_;
  SpaceLimits space_limits_;
  Index permissions_index_;  // The index that awaits_permissions() waits for.
  mutable std::atomic<bool> has_permissions_{false};
  // These are declared in the order of their creation, and destroyed in reverse order.
  std::unique_ptr<DataDir> data_dir_;
  std::unique_ptr<RequestPipeline> pipeline_;
  std::unique_ptr<KvStateMachine> machine_;
  std::unique_ptr<storage::LogStore> log_;
  uint64_t log_segment_bytes_ = 0;
  Index known_commit_;  // The commit index recovered from the log; only a hint.
  bool has_restarted_ = false;
  std::optional<OwnStore> own_store_;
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
