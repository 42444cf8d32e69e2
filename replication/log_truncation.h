// Decides when the Raft driver flushes the state machine, and how far it then truncates the log.
//
// The log keeps a tail for members that fall behind, everything after a snapshot that is being
// sent, and what log_retention.h asks for. Only the thread that has the driver's turn may use the
// class.
#pragma once

#include <cstdint>
#include <map>
#include <utility>

#include "base/ids.h"
#include "replication/disk_pressure.h"
#include "replication/log_retention.h"
#include "replication/raft_core.h"
#include "replication/raft_node.h"
#include "storage/log_store.h"

namespace holdfast::raft {

class LogTruncation {
 public:
  // The tail may take a quarter of NodeOptions::snapshot_log_bytes, or this if it is more. A member
  // at rest keeps only this.
  static constexpr uint64_t kTailBytesMin = uint64_t{4} << 20;

  // `flushed` is the index that the state machine has on disk. All references must outlive this.
  LogTruncation(const NodeOptions& options, const storage::LogStore& log, const RaftCore& core,
                const DiskPressure& disks, Index flushed);

  // See RaftNode::TrimLog and RaftNode::Rest.
  void Trim() { trim_wanted_ = true; }
  void Rest() { rest_wanted_ = true; }
  // Whether the next TruncationPoint is that of a rest.
  bool rests() const { return rest_wanted_; }
  // The log keeps what follows `index` while the snapshot of that peer and term is made and sent.
  void BeginSnapshot(NodeId peer, Term term, Index index) { snapshots_[{peer, term}] = index; }
  void EndSnapshot(NodeId peer, Term term) { snapshots_.erase({peer, term}); }
  void OnSnapshotInstalled(Index index) { flushed_ = index; }

  enum class Step : uint8_t {
    kNone,
    kFlush,    // Flush the state machine, and then call TruncationPoint.
    kTruncate  // Call TruncationPoint now, with an index of 0.
  };
  // Call this once in each turn.
  Step NextStep();
  // Returns the index up to which the log may be truncated, given that `flushed` is on disk.
  Index TruncationPoint(Index flushed);

 private:
  // Returns the index after which a tail of at most `bytes` begins that ends with `last`.
  Index TailBeginsAfter(Index last, uint64_t bytes) const;

  const NodeOptions& options_;
  const storage::LogStore& log_;
  const RaftCore& core_;
  const DiskPressure& disks_;
  LogRetention retention_;
  std::map<std::pair<NodeId, Term>, Index> snapshots_;
  Index flushed_;
  uint64_t log_bytes_at_flush_;
  bool is_flushing_ = false;
  bool trim_wanted_ = false;
  bool rest_wanted_ = false;
};

}  // namespace holdfast::raft
