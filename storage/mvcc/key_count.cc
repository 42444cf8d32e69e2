#include "storage/mvcc/key_count.h"

#include <algorithm>
#include <memory>
#include <optional>
#include <string_view>

#include <rocksdb/snapshot.h>

#include "base/check.h"
#include "storage/mvcc/count_blocks.h"
#include "storage/mvcc/key_index.h"

namespace holdfast::storage::mvcc {

// The count is that in RocksDB, plus the creations and minus the deletions in the write buffers.
class KeyCounter {
 public:
  // nullopt means that the range has no end.
  using End = std::optional<std::string_view>;

  KeyCounter(const RecordReader& reader, const KeySpan& span, int64_t revision)
      : reader_(reader),
        view_(reader.sight_),
        span_(span),
        end_(span.kind == KeySpan::Kind::kBounded ? End(span.end) : std::nullopt),
        revision_(revision) {}

  absl::StatusOr<int64_t> Count() {
    absl::Status status = view_.database->has_key_index() ? CountByIndex() : CountRecords();
    if (!status.ok()) return status;
    return count_;
  }

 private:
  static bool IsBefore(std::string_view key, End end) { return !end.has_value() || key < *end; }

  absl::Status CountRecords() {
    RecordCursor cursor(reader_, span_, revision_);
    while (cursor.Next()) ++count_;
    return cursor.status();
  }

  absl::Status CountByIndex() {
    if (!reader_.Spend(4 * RecordReader::kLookupWork)) return RecordReader::StoppedByMeter();
    // The writer has no snapshot of its own, and a fold may change RocksDB during the count.
    std::optional<rocksdb::ManagedSnapshot> own;
    snapshot_ = view_.snapshot;
    if (snapshot_ == nullptr) snapshot_ = own.emplace(view_.database->db()).snapshot();
    const absl::StatusOr<int64_t> folded = KeyIndexRevision(*view_.database, snapshot_);
    if (!folded.ok()) return folded.status();
    absl::Status status = CountBlocks();
    if (revision_ <= *folded) return status;
    for (const std::shared_ptr<WriteBuffer>& buffer : *view_.buffers) {
      if (status.ok()) status = CountChanges((*buffer)[ColumnFamily::kCurrent], *folded);
    }
    return status;
  }

  absl::Status CountBlocks() {
    BlockCursor blocks(*view_.database, snapshot_);
    PrefixCursor entries(*view_.database, snapshot_, kKeyIndexPrefix);
    absl::Status status = blocks.Seek(span_.begin);
    while (status.ok()) {
      if (!reader_.Spend(RecordReader::kStepWork)) return RecordReader::StoppedByMeter();
      const End end = blocks.end();
      const bool is_last = !end.has_value() || !IsBefore(*end, end_);
      const bool is_whole = blocks.begin() >= span_.begin && (!is_last || end == end_);
      const CountBlock& block = blocks.block();
      if (block.changed_at <= revision_ && (is_whole || block.live == 0)) {
        count_ += static_cast<int64_t>(block.live);
      } else {
        status = CountEntries(entries, std::max<std::string_view>(blocks.begin(), span_.begin),
                              is_last ? end_ : end);
      }
      if (is_last) break;
      if (status.ok()) status = blocks.Next();
    }
    return status;
  }

  absl::Status CountEntries(PrefixCursor& entries, std::string_view begin, End end) {
    for (entries.Seek(begin); entries.Valid() && IsBefore(entries.key(), end); entries.Next()) {
      if (!reader_.Spend(RecordReader::kStepWork)) return RecordReader::StoppedByMeter();
      const absl::StatusOr<KeyIndexEntry> entry = KeyIndexEntry::Decode(entries.value());
      if (!entry.ok()) return entry.status();
      absl::StatusOr<bool> live = entry->live;
      if (entry->since > revision_) live = reader_.FindAt(entries.key(), revision_, &found_);
      if (!live.ok()) return live.status();
      count_ += *live ? 1 : 0;
    }
    return entries.status();
  }

  // Counts the creations and deletions after the revision `folded`.
  absl::Status CountChanges(const WriteBufferTable& table, int64_t folded) {
    constexpr size_t kVersionWork = 64;
    Record record;
    for (const auto* node = table.FirstFrom(span_.begin);
         node != nullptr && IsBefore(node->key(), end_); node = node->Next()) {
      for (const Version* version = node->At(view_.commit); version != nullptr;
           version = version->older) {
        if (!reader_.Spend(kVersionWork)) return RecordReader::StoppedByMeter();
        CHECK(DecodeRecord(version->bytes(), &record));
        if (KeyIndexEntry::Of(record).since <= folded) break;
        if (record.mod.main > revision_) continue;
        if (record.IsCreation()) ++count_;
        if (!record.live) --count_;
      }
    }
    return absl::OkStatus();
  }

  const RecordReader& reader_;
  const MergedView& view_;
  const KeySpan span_;
  const End end_;
  const int64_t revision_;
  const rocksdb::Snapshot* snapshot_ = nullptr;
  FoundRecord found_;
  int64_t count_ = 0;
};

absl::StatusOr<int64_t> CountKeys(const RecordReader& reader, const KeySpan& span,
                                  int64_t revision) {
  if (span.empty()) return 0;
  return KeyCounter(reader, span, revision).Count();
}

}  // namespace holdfast::storage::mvcc
