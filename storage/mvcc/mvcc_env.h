// The store's RocksDB environment. It is RocksDB's default file system with two changes:
//
//   - It syncs the segment files, which hold the store's history (every put and delete, in revision
//     order), before it creates any table file (Store S4). A flush has sealed its memtables by
//     then, so the applied state in them never reaches the disk before the history that it refers
//     to. A RocksDB event listener would not do, because it cannot make the flush fail.
//   - It opens table files with mvcc_table_file.h, so that a lookup of many keys can request all
//     their blocks from the disk at once (Store D1).
//
// It also works around two bugs in RocksDB (docs/internals/decisions/019-rocksdb-bugs.md).
#pragma once

#include <memory>

#include <rocksdb/env.h>

#include "storage/mvcc/history_files.h"

namespace holdfast::storage::mvcc {

// `segments` must outlive the result.
std::unique_ptr<rocksdb::Env> NewStoreEnv(HistoryFiles* segments);

}  // namespace holdfast::storage::mvcc
