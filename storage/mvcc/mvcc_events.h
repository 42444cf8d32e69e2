// The events of a view in their order, or against it, wherever they lie (Store S3): the family
// `history` holds the events themselves up to the first revision of the segments, and from there on
// one key for each block of them.
//
// Threads: one at a time.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "absl/status/status.h"
#include "storage/history/history_reader.h"
#include "storage/mvcc/mvcc_folds.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::storage::mvcc {

class EventScan {
 public:
  using View = MvccStore::View;

  // Of the events with a revision in [first, last]. All arguments outlive this.
  EventScan(const PinnedState& state, int64_t first, int64_t last, View::KeyFilter with_previous,
            View::EventVisitor visit);

  // One of the two, once.
  absl::Status Forward();
  absl::Status Backward();

 private:
  enum class Way { kForward, kBackward };

  // Each: false if the scan is over, perhaps with an error in status_.
  bool VisitValue(const FamilyCursor& at, Way way);
  bool VisitBlock(const HistoryBlock& block, Way way);
  bool Visit(const EventView& event, bool wants_previous);
  bool Fail(const absl::Status& status);

  const Sight sight_;
  const HistoryEnd end_;
  const int64_t compact_revision_;
  const int64_t first_;
  const int64_t last_;
  const View::KeyFilter with_previous_;
  const View::EventVisitor visit_;
  BlockReader block_;
  absl::Status status_;
};

// What the events from this revision on take in segments; to a block exact. An error is left to the
// reads that need what it concerns.
uint64_t SegmentBytes(const PinnedState& state, int64_t from_revision);

// False on bytes that no encoder made.
bool DecodeEvent(const HistoryEntry& entry, EventView* event);

}  // namespace holdfast::storage::mvcc
