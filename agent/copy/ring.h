// The recent events of one prefix, as far as its readers have been given their effects.
//
//   the store's events ──► pending ──their set is accepted──► ring ──► watches
//
// It holds every event from first() to last(), or begins anew: there is never a hole (Agent W4).
// Pure. Threads: one at a time.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>

#include "agent/copy/position.h"
#include "agent/key_span.h"
#include "client/versions/version_store.h"
#include "etcd/rpc.pb.h"
#include "holdfast/agent.pb.h"
#include "holdfast/client.pb.h"

namespace holdfast::agent {

inline constexpr size_t kRingBytes = size_t{16} << 20;

inline int64_t RevisionOf(const mvccpb::Event& event) { return event.kv().mod_revision(); }

inline Position PositionOf(const internal::VersionInfo& info) {
  return {
      {info.store, info.forks}, info.usable ? static_cast<int64_t>(info.revision) : 0, info.epoch};
}

// For a mirror behind the agent. Its id is 0 if there is nothing to tell.
v1::LoadHead::Override OverrideIn(const internal::VersionInfo& info);

class Ring {
 public:
  // By revision; each has its prev_kv.
  using Events = std::deque<mvccpb::Event>;

  // `checked`: a program judges the sets. `bytes_max`: of the ring, and of what is pending.
  explicit Ring(bool checked, size_t bytes_max = kRingBytes)
      : checked_(checked), bytes_max_(bytes_max) {}

  // As MirrorTap has them.
  void OnLoaded(const Position& head);
  void OnEvents(const etcdserverpb::WatchResponse& response);
  void OnOpening(int64_t revision, const etcdserverpb::WatchResponse& response);
  struct Change {
    enum Kind {
      kEvents,  // `added` of them, at the end
      kGap,     // nothing is known up to last()
      kAnew,    // and what a client has read is void, whatever its revision
    };
    Kind kind = kEvents;
    size_t added = 0;
    // What a client has read of a trial's keys is void: see VoidThrough.
    bool voids_trial_keys = false;
  };
  Change OnPublished(const MirrorSnapshot& records, const internal::VersionInfo& info);
  // Drops the oldest revisions beyond the limit. Apart, so that all that was added can be seen.
  void Trim();

  // Agent W2: all events of the revision before first(), without prev_kv. Null: they are unknown,
  // or may not be heard.
  const Events* opening() const;
  // As in LoadHead; 0: no override is in force.
  uint64_t override_id() const { return override_id_; }

  // False: the prefix has nothing of the store, and last() is 0.
  bool usable() const { return usable_; }
  const Origin& origin() const { return origin_; }
  int64_t first() const { return first_; }
  int64_t last() const { return last_; }
  // The store has events up to here that no watcher may hear.
  int64_t withheld_through() const { return withheld_through_; }
  const Events& events() const { return events_; }
  Events::const_iterator From(int64_t revision) const;

  // A trial cannot be told as events. A watch of these keys has to start after the revision that is
  // returned, or 0 if no trial has concerned them.
  int64_t VoidThrough(const KeySpan& keys) const;

  // Clients may hold values that an earlier process had on trial. So the next two revisions that
  // are published void what they have read: the first may be the very one that they have read at.
  void DistrustReads() { distrusted_revisions_ = 2; }

  void Bequeath(v1::AgentEstate::Ring* out) const;
  // Puts a predecessor's events before its own, if they lead up to them.
  void Inherit(const v1::AgentEstate::Ring& old);

 private:
  static constexpr size_t kVoidsMax = 64;
  struct Void {
    std::shared_ptr<const std::vector<std::string>> keys;  // Sorted.
    int64_t through = 0;
  };

  // Returns false if no trial begins, ends without a commit, or has just ended.
  bool NoteVoids(const internal::VersionInfo& info, bool commits, int64_t revision);
  void DropThrough(int64_t revision);
  Events TakePending(int64_t through);
  // Gives each its prev_kv. False: one of them may not be heard.
  bool Complete(Events& batch, const internal::StoreRecords& before) const;
  void BeginAnew(int64_t revision);

  const bool checked_;
  const size_t bytes_max_;

  Events pending_;
  size_t pending_bytes_ = 0;
  // Where `pending_` begins, if that is not where the ring ends.
  std::optional<Position> pending_after_;

  Events events_;
  size_t bytes_ = 0;
  int64_t first_ = 1;
  int64_t last_ = 0;
  int64_t withheld_through_ = 0;
  int64_t changed_at_ = 0;  // of the last event or load
  Events opening_;
  int64_t opening_at_ = 0;  // 0: there is none

  // What readers get.
  bool usable_ = false;
  bool held_ = false;
  Origin origin_;
  MirrorSnapshot records_;
  std::shared_ptr<const internal::OperatorsLayer> layer_;
  std::shared_ptr<const internal::WithdrawnKeys> withdrawn_;
  std::shared_ptr<const internal::ProposedChange> trial_;
  std::shared_ptr<const internal::HiddenRecords> beneath_trial_;
  uint64_t override_id_ = 0;
  int distrusted_revisions_ = 0;
  std::deque<Void> voids_;  // By revision.
  // The keys of trials that have ended at the newest revision.
  std::vector<std::shared_ptr<const std::vector<std::string>>> void_again_;
};

}  // namespace holdfast::agent
