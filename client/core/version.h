// A Version is one snapshot of a mirror's records, with its position in the store's history. A
// mirror has up to three: the head, which has everything that the store has sent, the one that is
// being validated, and the one that is served.
//
// An epoch identifies the run of revisions that were written in one Raft term. It lets a member
// check that the mirror's data is from its own history.
//
// A mirror is a client's in-memory copy of a prefix, and the store is the cluster. A history is one
// sequence of revisions, which ends when the store is replaced or rolled back.
#pragma once

#include <cstdint>
#include <memory>

#include "client/core/override_layer.h"
#include "holdfast/client.pb.h"
#include "holdfast/snapshot.h"
#include "protocol/store_id.h"

namespace holdfast::internal {

struct ProposedChange;

// Returns the store that a member's response to a sync comes from. `head` is the first part of that
// response, and not the mirror's head. The incarnation changes with a restore or a forced recovery.
inline protocol::StoreId StoreOf(const v1::LoadHead& head) {
  return {head.cluster_id(), head.incarnation(), head.since_ms()};
}

struct Version {
  MirrorSnapshot records;
  uint64_t build = 0;  // The sequence number that it got when it was built as the head.
  // The records are current up to this revision, which may be later than their own because nothing
  // has changed in between.
  uint64_t revision = 0;  // 0 if there is no data from the store.
  protocol::StoreId store = {};
  uint64_t epoch = 0;      // The epoch of `revision` as a member last reported it, or 0 if unknown.
  uint64_t forks = 0;      // How often this mirror had found the store rolled back.
  bool from_disk = false;  // True if all data comes from the disk cache.
  // The override (an operator's file that replaces some values) that the records include, or null.
  std::shared_ptr<const OverrideLayer> layer = nullptr;
  // The store's records that `layer` or `trial` hides.
  std::shared_ptr<const HiddenRecords> hidden = nullptr;
  // The proposed change of a rollout that the records include. Never set together with `layer`.
  std::shared_ptr<const ProposedChange> trial = nullptr;
  // The revisions of the last two changes. After a full sync, both are its revision.
  uint64_t last_change = 0;
  uint64_t change_before_last = 0;

  // Returns the records as the store has them, without `layer` or `trial`.
  StoreRecords store_records() const { return {records, hidden}; }
  // Returns true if the revisions of the two versions can be compared.
  bool SameHistory(const Version& other) const {
    return store == other.store && forks == other.forks;
  }
  const Override* override_file() const { return layer == nullptr ? nullptr : &layer->file; }
  // Returns the records that readers and validators see. While there is no data from the store,
  // these are the policy's defaults (the service's fallback values) with the override applied.
  const MirrorSnapshot& shown() const {
    const OverrideLayer* const over = layer.get();
    return revision == 0 && over != nullptr ? over->defaults : records;
  }
};

}  // namespace holdfast::internal
