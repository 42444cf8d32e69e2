// Raft's transport (docs/internals/peers.md): one stream a pair, carrying frames of everything one
// raft turn had to say; snapshots are calls beside it, on the same link.
//
// Threads: raft::Transport's methods as it says; the messenger's loop calls back into the node.
// Who is let in: members, and members-to-be that this one has not heard of yet. Refused for good
// are members that were removed (they are told, and stop: on_removed), members of another store
// or history (peer_stream.h), and whoever comes under a member's id without that member's data
// (disk_id): it may have voted and acknowledged, and has forgotten it. A member whose program is
// older than 1.0.0 or below the level of the data is neither told nor believed anything, from the
// moment the level rises (Auth G2). Limits: `max_queued_bytes` for each call to a peer; beyond it
// messages are dropped, and Raft repeats them.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "base/runtime.h"
#include "holdfast/raft.pb.h"
#include "protocol/store_id.h"
#include "replication/raft_node.h"
#include "server/peers/peer_traffic.h"
#include "server/peers/sites.h"

namespace holdfast::server {

class Messenger;

class PeerTransport : public raft::Transport {
 public:
  struct Options {
    base::Runtime* runtime = nullptr;
    NodeId self;
    uint64_t cluster_id = 0;
    uint64_t disk_id = 0;  // of this member's data directory; 0: unknown
    // The store that this member belongs to, once it knows that; any thread, cheap.
    std::function<protocol::StoreId()> store = [] { return protocol::StoreId(); };
    // As in server/members/store_record.h. Neither may block.
    std::function<bool()> is_in_use = [] { return true; };
    std::function<void(const protocol::StoreId& source)> on_contested = [](const auto&) {};
    // As in server/members/history_check.h.
    std::function<raft::v1::History()> history = [] { return raft::v1::History(); };
    std::function<bool(const raft::v1::History&)> contradicts = [](const auto&) { return false; };
    // The cluster has a leader, and a history that this member's contradicts. It must not go on.
    std::function<void()> on_lost_history = [] {};
    // What this member knows, 0 if it does not; any thread, cheap. Null: never known.
    std::function<uint64_t(NodeId)> published_disk = nullptr;
    // The highest level that this program knows (server/apply/cluster_version.h).
    uint32_t program_level = 0;
    // What a peer's program has to know, besides kOldestPeerVersion. It rises before any checkpoint
    // can hold data of the new level. Any thread, cheap.
    std::function<uint32_t()> data_level = [] { return uint32_t{0}; };
    // Before a snapshot of this level is received; may block. An error refuses the snapshot.
    std::function<absl::Status(uint32_t)> on_level = [](uint32_t) { return absl::OkStatus(); };
    // Where the disk ids of peers are kept (peer_disks.h); empty: nowhere.
    std::string peer_disks_path = {};
    // Another member says that this one was removed, and the removal is committed. Called once, on
    // the messenger's loop; must not block.
    std::function<void()> on_removed = nullptr;
    // Called in its place if this member's store was replaced, perhaps more than once. `newer` is
    // unknown if the peer's refusal came without its handshake.
    std::function<void(const protocol::StoreId& newer)> on_replaced = [](const auto&) {};
    // Where the other members' URLs are kept (known_peers.h); empty: nowhere.
    std::string data_dir = {};
    // This member takes itself for the whole cluster, and has been dialed by a member of the real
    // one, whose URLs are noted by then. It must not go on. Called on the messenger's loop.
    std::function<void(NodeId dialer)> on_second_store = nullptr;
    // A snapshot of this size was refused, because the disk has no room for it. It may block.
    std::function<void(uint64_t bytes)> on_snapshot_too_large = [](uint64_t) {};
    std::string site = {};  // this member's; empty: not set
    std::shared_ptr<PeerTraffic> traffic = std::make_shared<PeerTraffic>();
    // Where received snapshots are assembled; emptied at start but for one that broke off.
    std::string snapshot_dir;
    size_t max_queued_bytes = size_t{64} << 20;
    // Above the largest request (8 MiB) with room for its wrapping.
    size_t max_frame_bytes = size_t{16} << 20;
    size_t snapshot_chunk_bytes = size_t{256} << 10;
    absl::Duration reconnect_min = absl::Milliseconds(50);
    absl::Duration reconnect_max = absl::Milliseconds(500);
    // A refusal does not pass by itself: somebody has to act, and dialing often does not help. Two
    // members at one URL, one of them replacing the other, are such a case.
    absl::Duration refused_redial = absl::Seconds(3);
    // All outgoing snapshots together; 0: as fast as it goes.
    uint64_t snapshot_bytes_per_second = 0;
    // Of all tries to send one snapshot, and longer for a large one.
    absl::Duration snapshot_timeout = absl::Minutes(30);
    // A call of which no byte went out for so long is broken off, and tried again.
    absl::Duration snapshot_stall_timeout = absl::Seconds(30);
    // For so long without progress is a snapshot tried again and its checkpoint kept (and with it
    // the log behind it), and what the receiver has of it.
    absl::Duration snapshot_retry_for = absl::Minutes(3);
    // False only in tests, for a receiver that serves nothing but snapshots.
    bool snapshot_needs_stream = true;
  };
  // The messenger is stopped after Stop(), and, once there is a node, before this is destroyed.
  // InvalidArgument, or what went wrong with snapshot_dir.
  static absl::StatusOr<std::unique_ptr<PeerTransport>> Create(const Options& options,
                                                               Messenger* messenger);

  // Once. Until then nobody is dialed and no call is served, so that the node may be
  // started with this transport first. The node must outlive the transport's Stop().
  virtual void SetNode(raft::RaftNode* node) = 0;
  // Any thread. It is empty until SetNode.
  virtual Topology topology() = 0;
  // Any thread. The member that relays to `to` while there is no stream to it; otherwise `to`.
  virtual NodeId NextHop(NodeId to) = 0;
  // Ends all streams and snapshots; no call into the node after it returns. Idempotent; never on
  // the messenger's loop. Later incoming calls are refused.
  virtual void Stop() = 0;
};

}  // namespace holdfast::server
