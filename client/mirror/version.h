// One set of records as a mirror goes about with it: the head, the one that is judged, the one that
// is served.
#pragma once

#include <cstdint>
#include <memory>

#include "client/mirror/operators_layer.h"
#include "holdfast/client.pb.h"
#include "holdfast/snapshot.h"
#include "protocol/store_id.h"

namespace holdfast::internal {

struct ProposedChange;

inline protocol::StoreId StoreOf(const v1::LoadHead& head) {
  return {head.cluster_id(), head.incarnation(), head.since_ms()};
}

struct Version {
  MirrorSnapshot records;
  uint64_t build = 0;  // which head it is, or was
  // What they show. Up to this revision, which may be later than theirs, nothing else has changed.
  uint64_t revision = 0;  // 0: nothing of the store
  protocol::StoreId store = {};
  uint64_t epoch = 0;      // Of `revision`, as the member last told it; 0: unknown.
  uint64_t forks = 0;      // How often this mirror had found the store rolled back.
  bool from_disk = false;  // nothing of this run is in it
  std::shared_ptr<const OperatorsLayer> layer = nullptr;  // null: no operator's file is in it
  std::shared_ptr<const HiddenRecords> hidden = nullptr;  // Beneath `layer` or `trial`.
  std::shared_ptr<const ProposedChange> trial = nullptr;  // Never together with `layer`.
  // The revisions of the last two changes. After a whole copy both are its revision.
  uint64_t last_change = 0;
  uint64_t change_before_last = 0;
  // The revision of the last push, revert, rollback or undo that it is known to include, or 0.
  uint64_t last_decision = 0;

  StoreRecords of_store() const { return {records, hidden}; }
  // Whether their revisions can be compared.
  bool SameHistory(const Version& other) const {
    return store == other.store && forks == other.forks;
  }
  const Override* file() const { return layer == nullptr ? nullptr : &layer->file; }
  // What it comes to for who reads it, and so for who judges it: while there is nothing of the
  // store, an operator's values stand among the defaults.
  const MirrorSnapshot& shown() const {
    const OperatorsLayer* const over = layer.get();
    return revision == 0 && over != nullptr ? over->defaults : records;
  }
};

}  // namespace holdfast::internal
