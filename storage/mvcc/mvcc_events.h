// Scans the events (puts and deletes) in the store's history, forward or backward, wherever they
// are stored (Store S3). Older events are values in the RocksDB column family `history`. From the
// first revision of the segment files on, events are in those files, and the column family has one
// key for each block of them.
//
// Only one thread at a time may use a scan.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "absl/status/status.h"
#include "storage/mvcc/history_reader.h"
#include "storage/mvcc/mvcc_folds.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::storage::mvcc {

class EventScan {
 public:
  using View = MvccStore::View;

  // Prepares a scan that calls `visit` for the events with a revision in [first, last]. `state` is
  // the commit of the store to read, and `visit` returns false to stop. `with_previous` selects the
  // keys whose events need the previous value. All arguments must outlive this object.
  // REQUIRES: `first` is not below the compact revision of `state`. The scan does not check this.
  EventScan(const PinnedState& state, int64_t first, int64_t last, View::KeyFilter with_previous,
            View::EventVisitor visit);

  // Call only one of these two, and only once. They return OK at the end of the range or if `visit`
  // has stopped the scan, DataLoss for damaged data, and CompactedError() (mvcc_range.h) if a
  // requested previous value of a deleted key was not kept.
  // Forward() does not apply `last` to events that are values in RocksDB, so it needs a `last` that
  // is at least the revision of `state`.
  absl::Status Forward();
  absl::Status Backward();

 private:
  enum class Direction { kForward, kBackward };

  // Each of these returns false if the scan is over. status_ then holds any error.
  bool VisitValue(const ColumnFamilyCursor& at, Direction direction);
  bool VisitBlock(const HistoryBlock& block, Direction direction);
  bool Visit(const EventView& event, bool wants_previous);
  bool Fail(const absl::Status& status);

  const MergedView view_;
  const HistoryEnd end_;
  const int64_t compact_revision_;
  const int64_t first_;
  const int64_t last_;
  const View::KeyFilter with_previous_;
  const View::EventVisitor visit_;
  BlockReader block_;
  absl::Status status_;
};

// Returns how many bytes the events from `from_revision` on take in segment files, accurate to one
// block. It ignores errors, which the reads that need the affected data will report.
uint64_t SegmentBytes(const PinnedState& state, int64_t from_revision);

// Decodes a stored entry into `event`, which points into the entry's bytes. Returns false if the
// entry is malformed.
bool DecodeEvent(const HistoryEntry& entry, EventView* event);

}  // namespace holdfast::storage::mvcc
