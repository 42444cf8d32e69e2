// EventBuffer holds the recent watch events of one mirror (the agent's local replica of a key
// prefix), from which the agent serves watches. The mirror validates each update before it serves
// it, and events stay pending until then. Watchers therefore never get data that readers cannot
// get.
//
//   events from the cluster --> pending --(update accepted)--> buffer --> watches
//
// The buffer has every event from revision first() to last(). If that cannot be maintained, it is
// cleared and starts again, so it never has a hole (Agent W4).
//
// An override, which is an operator's file that replaces values on this machine, changes the served
// data without an event, and so invalidates what clients have read. A trial of a staged rollout
// does not: the buffer has only committed events, like the records that a client library loads.
//
// The owner passes in the mirror's input with OnLoaded and OnEvents. For each version that the
// mirror then serves, it calls OnPublished, updates the watches, and calls Trim. This class does no
// I/O and is not thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>

#include "agent/common/key_span.h"
#include "agent/mirror/position.h"
#include "client/versions/store_records.h"
#include "client/versions/version_store.h"
#include "etcd/rpc.pb.h"
#include "holdfast/agent.pb.h"
#include "holdfast/client.pb.h"

namespace holdfast::agent {

// The default memory limit for the buffered events of one mirror.
inline constexpr size_t kEventBufferBytes = size_t{16} << 20;

inline int64_t RevisionOf(const mvccpb::Event& event) { return event.kv().mod_revision(); }

// Returns the position of the data that `info` describes: its revision, and the history of the
// cluster that it belongs to (agent/mirror/position.h). The revision is 0 if the mirror has no data
// from the cluster.
inline Position PositionOf(const internal::VersionInfo& info) {
  return {
      {info.store, info.forks}, info.usable ? static_cast<int64_t>(info.revision) : 0, info.epoch};
}

// Describes the override and the withdrawn keys in `info`, for a client library that mirrors this
// agent. A withdrawn key is one that the mirror does not serve because a rejected update has
// changed it. The id is 0 if there are none.
v1::LoadHead::Override DescribeOverride(const internal::VersionInfo& info);

// Describes the records of a range of keys at one revision.
struct RecordSummary {
  protocol::RecordDigest digest = {};
  uint64_t records = 0;
  uint64_t bytes = 0;
};

class EventBuffer {
 public:
  // Ordered by revision. Each event has its prev_kv, if the key existed before.
  using Events = std::deque<mvccpb::Event>;

  // `checked` is true if the prefix has a validator: a check program, or the check that its keys
  // can be kept as files. `bytes_max` limits the buffer and the pending events, each separately.
  // Beyond it, Trim drops old revisions from the buffer, and pending events are all discarded,
  // which causes a gap. A single revision may exceed the limit.
  explicit EventBuffer(bool checked, size_t bytes_max = kEventBufferBytes)
      : checked_(checked), bytes_max_(bytes_max) {}

  // These receive the mirror's input. OnLoaded reports that the mirror jumped to `head` without
  // events. OnEvents adds whole revisions that are not validated yet. OnBaseEvents supplies the
  // base events, which are those of the `revision` at which the mirror was loaded.
  void OnLoaded(const Position& head);
  void OnEvents(const etcdserverpb::WatchResponse& response);
  void OnBaseEvents(int64_t revision, const etcdserverpb::WatchResponse& response);
  // How a newly served version of the data affects the watches. The owner has to cancel, as
  // compacted, each watch that needs unknown events or whose client's reads are invalid.
  struct Change {
    enum Kind {
      kEvents,  // `added` events were appended.
      kGap,     // The events up to last() are unknown.
      kReset,   // Like kGap, and all earlier reads are invalid, whatever their revision.
    };
    Kind kind = kEvents;
    size_t added = 0;
  };
  // Reports that the mirror has accepted `records` and serves them. `info` has their revision, and
  // any override or trial. Moves their pending events into the buffer, and returns how the watches
  // are affected.
  Change OnPublished(const MirrorSnapshot& records, const internal::VersionInfo& info);
  // Drops the oldest revisions until the buffer is within its limit. This is separate from
  // OnPublished, so that the caller can first see all the added events.
  void Trim();

  // Returns all events of the revision before first(), without prev_kv, for clients that resume at
  // that revision (Agent W2). Returns null if they are unknown or must be withheld. Use the result
  // before the buffer next changes.
  const Events* base_events() const;
  // The id of the active override and the withdrawn keys, as DescribeOverride reports it, or 0 if
  // there are none.
  uint64_t override_id() const { return override_id_; }

  // Returns false if the prefix has no data from the cluster. Then last() is 0.
  bool usable() const { return usable_; }
  // The history of the cluster that the revisions belong to. A restore starts a new one.
  const Origin& origin() const { return origin_; }
  // The range of revisions that the buffer covers, inclusive. If it covers none, first() is last()
  // + 1.
  int64_t first() const { return first_; }
  int64_t last() const { return last_; }
  // Up to this revision, the cluster has events that no watcher may receive, because they conflict
  // with an override, or may hold a value that the mirror never accepted. A watch that
  // starts there must not be forwarded to a member.
  int64_t withheld_through() const { return withheld_through_; }
  const Events& events() const { return events_; }
  // The events that wait for their update to be accepted.
  const Events& pending() const { return pending_; }
  // Returns the first event at or after `revision`, or events().end() if there is none.
  Events::const_iterator From(int64_t revision) const;

  // Converts the summary of `keys` at the revision `from` into that at the earlier or later
  // revision `to`. Returns nullopt unless a library's mirror could get from one to the other by a
  // watch (Agent R8).
  std::optional<RecordSummary> SummaryAt(const KeySpan& keys, RecordSummary summary, int64_t from,
                                         int64_t to) const;

  // Call this if clients may hold values from a trial in an earlier agent process. The next two
  // published revisions then invalidate all earlier reads. It takes two, because the first may be
  // the very revision at which a client has read.
  void InvalidateEarlierReads() { revisions_to_invalidate_ = 2; }

  // Copies the buffer into `out`, from which the next agent process restores it.
  void SaveForReload(v1::AgentEstate::Ring* out) const;
  // Prepends the events that the previous agent process saved, if they connect to this buffer's
  // events without a gap. It does nothing until OnPublished has reported data from the same
  // history.
  void Restore(const v1::AgentEstate::Ring& old);

 private:
  void DropThrough(int64_t revision);
  Events TakePending(int64_t through);
  // Sets the prev_kv of each event. Returns false if one of the events must be withheld.
  bool FillPrevKvs(Events& batch, const internal::StoreRecords& before) const;
  void ResetAt(int64_t revision);

  const bool checked_;
  const size_t bytes_max_;

  Events pending_;
  size_t pending_bytes_ = 0;
  // The position after which `pending_` begins, if that is not the end of the buffer.
  std::optional<Position> pending_after_;

  Events events_;
  size_t bytes_ = 0;
  int64_t first_ = 1;
  int64_t last_ = 0;
  int64_t withheld_through_ = 0;
  // A library at an earlier revision may have an override or withdrawn keys from this agent, which
  // only a full sync ends together with the records that they hide.
  int64_t resumable_from_ = 0;
  int64_t changed_at_ = 0;  // The revision of the last event or load.
  Events base_events_;
  int64_t base_revision_ = 0;  // The revision of base_events_, or 0 if there are none.

  // These describe the version that readers currently get.
  bool usable_ = false;
  bool rejected_ = false;
  Origin origin_;
  MirrorSnapshot records_;
  std::shared_ptr<const internal::OverrideLayer> override_;
  std::shared_ptr<const internal::WithdrawnKeys> withdrawn_;
  std::shared_ptr<const internal::ProposedChange> trial_;
  std::shared_ptr<const internal::HiddenRecords> hidden_by_trial_;
  uint64_t override_id_ = 0;
  int revisions_to_invalidate_ = 0;
};

}  // namespace holdfast::agent
