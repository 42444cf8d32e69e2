// Reading records: of one key or in key order, newest or as of a revision, for a view or for
// the writer.
//
// A key's record as of revision R: start at its newest record; while that is younger than R, its
// layer or else its history entry tells the record before it. Tombstones are records like others,
// so a walk leads through a deletion and a re-creation too.
//
// Threads: one at a time.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <rocksdb/slice.h>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/types/span.h"
#include "storage/key_span.h"
#include "storage/mvcc/history_reader.h"
#include "storage/mvcc/mvcc_codec.h"
#include "storage/mvcc/mvcc_merged_view.h"

namespace holdfast::storage::mvcc {

inline constexpr int64_t kNewest = INT64_MAX;

// A record with the memory it points into. Reuse one for many reads.
struct FoundRecord {
  Record record;
  std::string_view bytes;
  rocksdb::PinnableSlice pin;
  std::unique_ptr<EntryReader> entries;  // from the first event on that lies in a segment
};

class RecordReader {
 public:
  // `sight` outlives the reader. `revision` is its own; kNewest for the writer (RecordCache).
  RecordReader(const MergedView* sight, int64_t revision) : sight_(*sight), revision_(revision) {}

  void SetWorkMeter(WorkMeter meter) { meter_ = std::move(meter); }
  // Null for the writer, whose newest revision may still change.
  PageCounts* page_counts() const {
    return revision_ == kNewest ? nullptr : &sight_.database->page_counts();
  }

  // The newest record, tombstones included. False: the key has none.
  absl::StatusOr<bool> FindNewest(const HashedKey& key, FoundRecord* found) const;
  // As FindNewest for each key. `visit` is called once
  // for each key, in any order, until it returns false; null: the key has none. What it is given
  // lives as long as the call. The first error ends it. Holds about kManyBytesMax, or one record,
  // at a time.
  absl::Status FindMany(
      absl::Span<const std::string_view> keys,
      absl::FunctionRef<bool(size_t index, const FoundRecord* found)> visit) const;
  // Brings the newest records of these keys from RocksDB into the record cache.
  absl::Status LoadMany(absl::Span<const std::string_view> keys) const;
  // The live record as of revision `at`. False: no such key then.
  // REQUIRES: `at` is not below the compact revision.
  absl::StatusOr<bool> FindAt(std::string_view key, int64_t at, FoundRecord* found) const;
  absl::StatusOr<std::optional<KeyValue>> Get(std::string_view key) const;
  // A record of the state machine's own.
  absl::StatusOr<std::optional<std::string>> GetMeta(std::string_view key) const;
  // Keys of the meta family as they lie there, prefix byte included, in order. `end`, if not empty,
  // has the prefix too.
  absl::Status ScanMeta(std::string_view prefix, std::string_view from,
                        const MvccStore::MetaVisitor& visit, std::string end = {}) const;
  // The state machine's, as MvccStore::View's.
  absl::Status ScanUserMeta(std::string_view prefix, std::string_view from,
                            const MvccStore::MetaVisitor& visit) const;
  // As MvccStore::View's, whatever is compacted.
  absl::StatusOr<std::optional<RevisionNote>> FindNote(int64_t revision) const;
  absl::Status ScanLeaseKeys(int64_t lease, std::string_view from, std::string_view end,
                             const MvccStore::KeyVisitor& visit) const;
  // See MvccStore::View.
  absl::Status ScanRecords(std::string_view from,
                           const std::function<bool(const KeyValueView&)>& visit) const;
  // REQUIRES: `at` is not below the compact revision.
  absl::Status ScanRecordsAt(int64_t at, std::string_view from,
                             const std::function<bool(const KeyValueView&)>& visit) const;
  // Both for views alone. REQUIRES: `since` is not below the compact revision.
  absl::Status ScanKeyHistory(std::string_view key, int64_t since,
                              MvccStore::View::EventVisitor visit) const;
  absl::Status ScanChanged(const KeySpan& keys, int64_t since,
                           MvccStore::View::ChangeVisitor visit) const;

 private:
  friend class KeyCounter;
  friend class RecordCursor;

  // So many keys are looked up at once, and so many bytes of values kept for that.
  static constexpr size_t kManyKeys = 128;
  static constexpr size_t kManyBytesMax = size_t{1} << 20;

  // The work of one step of a cursor, and of one seek or lookup, beside the bytes.
  static constexpr size_t kStepWork = 256;
  static constexpr size_t kLookupWork = 4096;

  static absl::Status StoppedByMeter() { return absl::AbortedError("the read was stopped"); }
  bool Spend(size_t work) const { return meter_ == nullptr || meter_(work); }
  // False: the cache does not know. Else `*exists`, and what there is in `found`.
  bool FindCached(const HashedKey& key, FoundRecord* found, bool* exists) const;
  // Calls `known` with each key and its newest version in the layers, or null. Those for which it
  // returns kAskDatabase go to `visit`, as in FindMany.
  enum class InMemory { kDone, kAskDatabase, kStop };
  template <class Known>
  absl::Status FindInGroups(
      absl::Span<const std::string_view> keys, Known known,
      absl::FunctionRef<bool(size_t index, const FoundRecord* found)> visit) const;
  // `left`: indexes of `keys`, in their keys' order. Those stay that are still to be visited,
  // because their blocks are on the way and `wait` is false.
  absl::Status FindManyInDatabase(
      absl::Span<const std::string_view> keys, bool wait, std::vector<size_t>* left,
      absl::FunctionRef<bool(size_t index, const FoundRecord* found)> visit) const;
  // What RocksDB holds. `is_newest`: the layers have nothing of the key.
  absl::StatusOr<bool> FindBase(const HashedKey& hashed, bool is_newest, FoundRecord* found) const;
  // As FindAt, tombstones included.
  absl::StatusOr<bool> FindAnyAt(const HashedKey& key, int64_t at, FoundRecord* found) const;
  // The history entry of found->record; `entry` points into `found`.
  absl::Status ReadEntry(FoundRecord* found, HistoryEntry* entry) const;
  // From found->record back to the last one not younger than `at`. False: there was none.
  absl::StatusOr<bool> WalkBack(int64_t at, FoundRecord* found) const;

  const MergedView& sight_;
  const int64_t revision_;
  WorkMeter meter_;
};

// The live records of a span as of a revision, in key order.
// The writer may add records between two calls of Next(), at keys up to the current one.
class RecordCursor {
 public:
  // REQUIRES: the reader, and the strings behind the span, outlive the cursor.
  RecordCursor(const RecordReader& reader, const KeySpan& span, int64_t at);

  // For a part of a scan of the whole store. REQUIRES: Next() has not been called.
  void ReadInBulk() { bulk_ = true; }

  // False at the end, or on an error: see status().
  bool Next();
  const absl::Status& status() const { return status_; }

  // Of the record Next() found; valid until the next call.
  std::string_view key() const { return keys_->key(); }
  const Record& record() const { return found_.record; }
  std::string_view bytes() const { return found_.bytes; }

 private:
  // Store D4: a scan that has read this much goes on in bulk.
  static constexpr size_t kCachedBytesMax = size_t{1} << 20;

  // Store K5: among deleted keys, a scan looks for a known empty span after this many steps.
  static constexpr size_t kStepsBetweenSkips = 4;
  // It reports the span that it has crossed if that took this many.
  static constexpr size_t kStepsWorthReporting = 64;

  void OpenAt(std::string_view key, ColumnFamilyCursor::Access access);
  // Moves past the deleted key at hand, and possibly many more.
  void PassDeleted();
  // Adds the known empty span that contains `key` to `crossed_`. Returns false if there is none.
  bool CrossKnownSpan(std::string_view key);
  void ReportCrossed();
  // The record of the key at hand as of at_. False: it had none.
  absl::StatusOr<bool> ReadKey();

  const RecordReader& reader_;
  const KeySpan span_;
  const int64_t at_;
  std::unique_ptr<ColumnFamilyCursor> keys_;  // from the first Next() on
  size_t bytes_read_ = 0;
  bool bulk_ = false;
  EmptySpans::Span
      crossed_;  // The deleted keys since the last other one. No end if there are none.
  size_t crossing_steps_ = 0;
  FoundRecord found_;
  bool is_newest_ = false;  // The key of `found_` has no later record.

  absl::Status status_;
};

// Key of the meta family for the state machine's `key`.
std::string UserMetaKey(std::string_view key);

}  // namespace holdfast::storage::mvcc
