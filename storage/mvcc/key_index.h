// The index of keys records which keys exist, without their values, so that counting is cheap
// (Store K1 to K3). It is in the column family `meta`:
//
//   kKeyIndexPrefix ('\4') + key -> KeyIndexEntry, as one varint
//
// The index is updated only by a fold, which writes a write buffer (recent commits that the store
// holds in memory) into RocksDB. A release without the index ignores it and lets it go out of date,
// so each fold also stores the revision that the index has reached.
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
  bool live = false;  // Whether the key exists. A deleted key can still have an entry.
  int64_t since = 0;  // The revision that created the key, or that deleted it if it is not live.

  // Returns the entry for a key whose newest stored state is `record`.
  static KeyIndexEntry Of(const Record& record) {
    return {record.live, record.live ? record.create_revision : record.mod.main};
  }
  std::string Encode() const;
  // Returns a corruption error if `bytes` does not start with a varint.
  static absl::StatusOr<KeyIndexEntry> Decode(std::string_view bytes);
};

// Adds the entry for `key` to `batch`. The caller updates the counts (count_blocks.h).
rocksdb::Status PutKeyIndexEntry(const Database& database, std::string_view key,
                                 const KeyIndexEntry& entry, rocksdb::WriteBatch* batch);
// Records that the index is complete up to `revision`.
rocksdb::Status PutKeyIndexRevision(const Database& database, int64_t revision,
                                    rocksdb::WriteBatch* batch);
// Returns the revision that the index has reached in `snapshot`, or in the latest state if that is
// null. If none is stored, it returns the revision of an empty store.
absl::StatusOr<int64_t> KeyIndexRevision(const Database& database,
                                         const rocksdb::Snapshot* snapshot);

// Brings the index and its counts up to `revision`, the store's current revision, and enables the
// index. This reads every record unless the index is already up to date. After an error, the store
// works without the index. REQUIRES: nothing else uses the database yet.
absl::Status OpenKeyIndex(Database& database, int64_t revision);

}  // namespace holdfast::storage::mvcc
