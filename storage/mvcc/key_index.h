// The index of keys (Store K1 to K3): which keys exist, without their values, for counting.
//
//   meta: kKeyIndexPrefix + key -> KeyIndexEntry, as one varint
//
// Only folds write it. A release without the index ignores it and lets it go out of date, so each
// fold also stores the revision that the index has reached.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include <rocksdb/write_batch.h>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "storage/mvcc/mvcc_codec.h"
#include "storage/mvcc/mvcc_database.h"

namespace holdfast::storage::mvcc {

struct KeyIndexEntry {
  bool live = false;
  int64_t since = 0;  // the revision at which the key was created, or else deleted

  static KeyIndexEntry Of(const Record& record) {
    return {record.live, record.live ? record.create_revision : record.mod.main};
  }
  std::string Encode() const;
  static absl::StatusOr<KeyIndexEntry> Decode(std::string_view bytes);
};

rocksdb::Status PutKeyIndexEntry(const Database& database, std::string_view key,
                                 const KeyIndexEntry& entry, rocksdb::WriteBatch* batch);
// Records that the index is complete up to `revision`.
rocksdb::Status PutKeyIndexRevision(const Database& database, int64_t revision,
                                    rocksdb::WriteBatch* batch);
// The revision that the index has reached in that snapshot, which may be null.
absl::StatusOr<int64_t> KeyIndexRevision(const Database& database,
                                         const rocksdb::Snapshot* snapshot);

// Brings the index and its counts up to `revision`, which is the store's, and turns it on. That
// reads every record unless the index is up to date. After an error the store works without the
// index. REQUIRES: nobody else uses the database yet.
absl::Status OpenKeyIndex(Database& database, int64_t revision);

}  // namespace holdfast::storage::mvcc
