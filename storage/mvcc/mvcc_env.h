// RocksDB's file system, with two things changed:
//   No table file is begun before the segments are synced (Store S4). A flush has sealed its
//   memtables by then, so the applied state in them never reaches the disk before the history that
//   it counts. A listener could not make the flush fail.
//   Table files are read as mvcc_table_file.h says (Store D1).
// It also works around two bugs of RocksDB (docs/internals/decisions/019-rocksdb-bugs.md).
#pragma once

#include <memory>

#include <rocksdb/env.h>

#include "storage/history/history_files.h"

namespace holdfast::storage::mvcc {

// `segments` outlives it.
std::unique_ptr<rocksdb::Env> NewStoreEnv(HistoryFiles* segments);

}  // namespace holdfast::storage::mvcc
