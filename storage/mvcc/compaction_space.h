// Keeps RocksDB's compactions within the free space of the disk. A compaction writes all of its
// output before it deletes its input, so it needs as much free space as it reads.
#pragma once

#include <cstdint>
#include <string>

#include <rocksdb/db.h>

#include "storage/mvcc/mvcc_store.h"

namespace holdfast::storage::mvcc {

// These two shrink the buffers, files and levels in proportion to a small disk.
MvccStore::Options WithBuffersForDisk(MvccStore::Options options);
void SizeFilesForDisk(uint64_t disk_bytes, rocksdb::ColumnFamilyOptions* family);

// From now on, RocksDB postpones each compaction that does not fit into the present free space of
// `dir`, and rejects a manual one with CompactionTooLarge. Flushes are not affected. It may be
// called before the database is opened. Returns false if the disk has room for any compaction.
bool LimitCompactionsToFreeSpace(const rocksdb::DBOptions& options, const std::string& dir);

// Returns about the size of the largest compaction that may come next.
uint64_t NextCompactionBytes(rocksdb::DB* db, rocksdb::ColumnFamilyHandle* family);

}  // namespace holdfast::storage::mvcc
