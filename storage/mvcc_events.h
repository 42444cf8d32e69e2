// The events of a view in their order, or against it, wherever they lie (Segments S3): the family
// `history` holds the events themselves up to the first revision of the segments, and from there on
// one key for each block of them.
//
// Threads: one at a time.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include <rocksdb/options.h>

#include "absl/status/status.h"
#include "storage/history_reader.h"
#include "storage/mvcc_database.h"
#include "storage/mvcc_store.h"

namespace holdfast::storage::mvcc {

class EventScan {
 public:
  using View = MvccStore::View;

  // Of the events with a revision in [first, last]. All arguments outlive this.
  EventScan(const Database& database, const rocksdb::ReadOptions& options, int64_t first,
            int64_t last, View::KeyFilter with_previous, View::EventVisitor visit);

  // One of the two, once.
  absl::Status Forward();
  absl::Status Backward();

 private:
  enum class Way { kForward, kBackward };

  // Each: false if the scan is over, perhaps with an error in status_.
  bool VisitValue(const rocksdb::Iterator& at, Way way);
  bool VisitBlock(const HistoryBlock& block, Way way);
  bool Fail(const absl::Status& status);

  const Database& database_;
  const rocksdb::ReadOptions& options_;
  const int64_t first_;
  const int64_t last_;
  const View::KeyFilter with_previous_;
  const View::EventVisitor visit_;
  HistoryEnd end_;
  BlockReader block_;
  absl::Status status_;
};

// False on bytes that no encoder made.
bool DecodeEvent(const HistoryEntry& entry, EventView* event);

}  // namespace holdfast::storage::mvcc
