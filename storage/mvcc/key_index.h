// The index of keys records which keys exist, without their values, so that counting is cheap
// (Store K1 to K3). It is in the column family `meta`:
//
//   kKeyIndexPrefix + key -> KeyIndexEntry, as one varint
//
// The index is updated only by a fold, which writes a write buffer into RocksDB. A release without
// the index ignores it and lets it go out of date, so each fold also stores the revision that the
// index has reached.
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
  int64_t since = 0;  // The revision that created the key, or that deleted it if it is not live.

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
// Returns the revision that the index has reached in `snapshot`, which may be null.
absl::StatusOr<int64_t> KeyIndexRevision(const Database& database,
                                         const rocksdb::Snapshot* snapshot);

// Brings the index and its counts up to `revision`, the store's current revision, and enables the
// index. This reads every record unless the index is already up to date. After an error, the store
// works without the index. REQUIRES: nothing else uses the database yet.
absl::Status OpenKeyIndex(Database& database, int64_t revision);

}  // namespace holdfast::storage::mvcc
