// RocksDB's file system, with one thing added (Store S4): no table file is begun before the
// segments are synced. A flush has sealed its memtables by then, so the applied state in them never
// reaches the disk before the history that it counts. A listener could not make the flush fail.
#pragma once

#include <memory>

#include <rocksdb/env.h>

#include "storage/history_files.h"

namespace holdfast::storage::mvcc {

// `segments` outlives it.
std::unique_ptr<rocksdb::Env> NewEnvThatSyncsFirst(HistoryFiles* segments);

}  // namespace holdfast::storage::mvcc
