// Collects all records of a full sync or a cache file for a VersionStore, the container of a
// mirror's versions. Each record is copied once, into the block in which the store then keeps it.
// The caller can therefore release its input as it arrives, and never holds the data twice.
//
// The blocks are allocated one by one, as those of later changes are. Each is freed when its record
// is replaced, so a record that never changes keeps no other memory alive.
//
// The class is not thread-safe.
#pragma once

#include <cstddef>
#include <vector>

#include "absl/functional/function_ref.h"
#include "holdfast/entry.h"
#include "protocol/record_digest.h"

namespace holdfast::internal {

struct Record;

class RecordBatch {
 public:
  RecordBatch() = default;
  // A move leaves `other` empty.
  RecordBatch(RecordBatch&& other) noexcept;
  RecordBatch& operator=(RecordBatch&& other) noexcept;
  ~RecordBatch();

  // Copies `entry`. Keys may come in any order, and the store keeps the last record of each. It
  // takes a batch several times faster if the keys are strictly ascending.
  void Add(const EntryView& entry);
  // Visits the records in the order in which they were added.
  void ForEach(absl::FunctionRef<void(const EntryView&)> visit) const;

 private:
  friend class VersionStore;

  struct Content {
    std::vector<Record*> records;  // Owned. They belong to no version yet.
    bool is_ascending = true;
    size_t bytes = 0;  // Of keys, values and metadata.
    size_t leased = 0;
    size_t expiring = 0;
    protocol::RecordDigest content_digest;
    protocol::RecordDigest records_digest;
  };

  Content content_;
};

}  // namespace holdfast::internal
