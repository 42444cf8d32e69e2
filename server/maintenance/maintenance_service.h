// etcd's Maintenance service. docs/reference/api.md tells where its answers differ from etcd's.
//
// Threads: the port's. What reads or rewrites everything has threads of its own, with bounds:
// hashes (kHashesMax waiting), one defragmentation, SnapshotStreams::kStreamsMax snapshots.
#pragma once

#include <cstdint>
#include <functional>

#include "absl/time/time.h"
#include "etcd/rpc.pb.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/maintenance/snapshot_stream.h"
#include "server/request/admission.h"
#include "server/request/request_pipeline.h"
#include "server/request/response_helpers.h"
#include "server/request/scan_pool.h"
#include "wire/grpc/service.h"

namespace holdfast::server {

class MaintenanceService final : public RpcService {
 public:
  // The node gives up after an election timeout, which may be long.
  static constexpr absl::Duration kTransferWaitMax = absl::Seconds(10);
  static constexpr size_t kHashesMax = 16;

  struct Options {
    int64_t quota_bytes = 0;                        // told in Status; 0: none
    std::function<void()> on_defragmented = [] {};  // Runs before the answer is sent.
    std::string data_dir = {};  // For the time of the last backup. Empty: it is not stored.
    std::function<SpaceUse()> measure_room = [] { return SpaceUse(); };
  };
  MaintenanceService(const MemberContext& member, const Options& options);
  ~MaintenanceService() override { Stop(); }

  // Answers what waits or streams with ErrStopped, and ends the threads. Before the port is
  // shut down, which would wait for them. Idempotent.
  void Stop();

  // When a backup last succeeded, in Unix seconds, or 0 if this member knows of none.
  int64_t backed_up_at() const { return backed_up_at_; }
  void SetBackupTime(int64_t unix_seconds);

  // Of this member alone, with or without a leader, at once. Carries kv_service.h's freshness
  // trailers.
  UnaryReactor* Status(CallContext* context, const etcdserverpb::StatusRequest* request,
                       etcdserverpb::StatusResponse* response);
  // All three actions through the log, GET too: as etcd, it fails without a quorum.
  UnaryReactor* Alarm(CallContext* context, const etcdserverpb::AlarmRequest* request,
                      etcdserverpb::AlarmResponse* response);
  // Gives the space of deleted and compacted records back at once, instead of some time. Nobody
  // waits for it but the caller. One at a time: ErrTooManyRequests.
  UnaryReactor* Defragment(CallContext* context, const etcdserverpb::DefragmentRequest* request,
                           etcdserverpb::DefragmentResponse* response);
  // state_hash.h, of this member's own state.
  UnaryReactor* Hash(CallContext* context, const etcdserverpb::HashRequest* request,
                     etcdserverpb::HashResponse* response);
  UnaryReactor* HashKV(CallContext* context, const etcdserverpb::HashKVRequest* request,
                       etcdserverpb::HashKVResponse* response);
  WriteReactor<etcdserverpb::SnapshotResponse>* Snapshot(
      CallContext* context, const etcdserverpb::SnapshotRequest* request);
  // Asked of the leader. ErrNotLeader; ErrBadLeaderTransferee: no voter; ErrTimeoutLeaderTransfer:
  // the other did not take over within an election timeout, and this member leads on.
  UnaryReactor* MoveLeader(CallContext* context, const etcdserverpb::MoveLeaderRequest* request,
                           etcdserverpb::MoveLeaderResponse* response);
  // downgrade.h. The answer's version is the cluster's.
  UnaryReactor* Downgrade(CallContext* context, const etcdserverpb::DowngradeRequest* request,
                          etcdserverpb::DowngradeResponse* response);

 private:
  grpc::Status Admit(const CallContext& context, Admission::Call call) const;
  void FillHeader(etcdserverpb::ResponseHeader* header) const;  // all but the revision
  void StopIfFatal(const absl::Status& status) const;
  absl::Status RecordBackup(const CallContext& context);
  // Calls `done` afterwards, unless it returns an error.
  absl::Status StartDefragment(std::function<void(const absl::Status&)> done);
  // Runs `hash` on the thread for it, with a view and its StopScan.
  template <class Run>
  UnaryReactor* OnHashThread(CallContext* context, Run run);
  void ProposeDowngrade(const Caller& caller, UnaryReactor* reactor, bool enabled,
                        std::string target, etcdserverpb::DowngradeResponse* response);
  absl::StatusOr<etcdserverpb::DowngradeInfo> ReadDowngrade() const;

  const MemberContext member_;
  const Options options_;
  SnapshotStreams snapshots_;
  std::atomic<int64_t> backed_up_at_ = 0;
  std::atomic<bool> stopping_ = false;
  std::atomic<bool> defragmenting_ = false;
  ScanPool hasher_{member_.runtime, 1, kHashesMax};
  ScanPool defragmenter_{member_.runtime, 1, 1};
};

}  // namespace holdfast::server
