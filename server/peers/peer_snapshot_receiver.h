// The receiving end of InstallSnapshot.
//
// Each call has a thread: it writes and syncs files, and heartbeats must not wait for a disk.
//
// What had arrived when a transfer broke is kept (peer_snapshot_partials.h), and told to the sender
// when it comes again with the same snapshot; so is a snapshot that is being installed, or is.
//
// Limits: kMaxIncomingSnapshots at once, one a sender (a newer one replaces the older), a window
// of chunks in memory each.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/steady.h"
#include "holdfast/raft.pb.h"
#include "server/peers/peer_snapshot_partials.h"
#include "server/peers/peer_transport.h"
#include "wire/link/peer_call.h"

namespace holdfast::server {

inline constexpr size_t kMaxIncomingSnapshots = 8;

class SnapshotReceiver {
 public:
  explicit SnapshotReceiver(const PeerTransport::Options& options)
      : options_(options),
        partials_(storage::PosixFileSystem(), options.snapshot_dir, options.snapshot_retry_for) {}

  // Once, before all else: makes the directory ready.
  absl::Status Open() { return partials_.Open(SteadyNow(options_.runtime)); }
  void SetNode(raft::RaftNode* node) { node_.store(node); }

  // The method's handler: blocks until the snapshot is installed, or failed.
  absl::Status Receive(PeerCall* call);
  // To be called about once a second: removes what nobody went on with.
  void Tend(SteadyTime now) { partials_.Expire(now); }
  // Cancels what is being received and waits for it; no call into the node afterwards.
  void Stop();

 private:
  struct Installation;

  absl::Status ReceiveAll(PeerCall* call);
  absl::Status CheckSender(const raft::v1::SnapshotMeta& meta) const;
  // The directory, complete.
  absl::StatusOr<std::string> ReceiveFiles(PeerCall* call, const raft::v1::SnapshotMeta& meta);
  // Null if this very snapshot is not being installed, nor was.
  std::shared_ptr<Installation> Find(const raft::v1::SnapshotMeta& meta);
  std::shared_ptr<Installation> Install(const raft::v1::SnapshotMeta& meta, std::string dir);
  absl::Status Await(PeerCall* call, Installation* installation) const;
  // Makes `call` the one snapshot of this sender: cancels an older one, and waits for its end.
  // False: `call` is over itself.
  bool Replace(NodeId from, PeerCall* call);
  bool Enter(PeerCall* call, absl::Status* refused);
  void Leave(PeerCall* call);

  const PeerTransport::Options options_;
  SnapshotPartials partials_;
  std::atomic<raft::RaftNode*> node_{nullptr};

  std::mutex mutex_;
  base::SteadyCondVar left_;
  bool stopping_ = false;                       // guarded by mutex_
  std::set<PeerCall*> active_;                  // guarded by mutex_
  std::map<NodeId, PeerCall*> by_sender_;       // guarded by mutex_; subset of active_
  std::shared_ptr<Installation> installation_;  // guarded by mutex_; the newest
};

}  // namespace holdfast::server
