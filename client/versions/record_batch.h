// Collects all records of a full sync or a cache file for a VersionStore, the container of a
// mirror's versions. Each record is copied once, into the block in which the store then keeps it.
// The caller can therefore release its input as it arrives, and never holds the data twice.
//
// The blocks are allocated one by one, as those of later changes are. Each is freed when its record
// is replaced, so a record that never changes keeps only its own pages in memory.
//
// The classes are not thread-safe.
#pragma once

#include <cstddef>
#include <map>
#include <optional>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "client/versions/block_heap.h"
#include "holdfast/entry.h"
#include "protocol/record_digest.h"

namespace holdfast::internal {

struct Record;

class RecordBatch {
 public:
  class Editor;

  RecordBatch() = default;
  // A copy has its own records. A move leaves `other` empty.
  RecordBatch(const RecordBatch& other);
  RecordBatch& operator=(const RecordBatch& other);
  RecordBatch(RecordBatch&& other) noexcept;
  RecordBatch& operator=(RecordBatch&& other) noexcept;
  ~RecordBatch();

  void Reserve(size_t records) { content_.records.reserve(records); }
  // Copies `entry`. Keys may come in any order, and the store keeps the last record of each. It
  // takes a batch several times faster if the keys are strictly ascending.
  void Add(const EntryView& entry);

  // These give the records in the order in which they were added.
  void ForEach(absl::FunctionRef<void(const EntryView&)> visit) const;
  std::vector<Entry> ToEntries() const;
  // REQUIRES: the keys are strictly ascending.
  std::optional<EntryView> Find(std::string_view key) const;

  size_t size() const { return content_.records.size(); }
  bool empty() const { return content_.records.empty(); }
  size_t bytes() const { return content_.bytes; }
  // As VersionStore::ContentDigest and VersionStore::RecordsDigest.
  const protocol::RecordDigest& content_digest() const { return content_.content_digest; }
  const protocol::RecordDigest& records_digest() const { return content_.records_digest; }

 private:
  friend class VersionStore;

  struct Content {
    BlockHeap heap;
    std::vector<Record*> records;  // Owned, in `heap`. They belong to no version yet.
    bool is_ascending = true;
    size_t bytes = 0;  // Of keys, values and metadata.
    size_t leased = 0;
    size_t expiring = 0;
    protocol::RecordDigest content_digest;
    protocol::RecordDigest records_digest;
  };

  // Returns a copy of `entry`, which counts for the sizes and digests until Uncount.
  Record* NewRecord(const EntryView& entry);
  void Uncount(const Record& record);
  void Free(const Record* record);
  // Returns the place of the record with this key, or size() if there is none.
  size_t IndexOf(std::string_view key) const;

  Content content_;
};

// Changes a batch whose keys are strictly ascending. A record that is overwritten is freed at once,
// so the memory does not grow with the number of changes. The batch must not be used in any other
// way until the editor is destroyed.
class RecordBatch::Editor {
 public:
  explicit Editor(RecordBatch* batch) : batch_(*batch) {}
  ~Editor();
  Editor(const Editor&) = delete;
  Editor& operator=(const Editor&) = delete;

  // `entry` must not point into the batch.
  void Put(const EntryView& entry);
  void Delete(std::string_view key);

 private:
  RecordBatch& batch_;
  // By place in the batch. A deleted record stays until the end, because searches need its key.
  std::vector<bool> is_deleted_ = std::vector<bool>(batch_.size());
  std::map<std::string_view, Record*> added_;  // Owned. Each key points into its record.
};

}  // namespace holdfast::internal
