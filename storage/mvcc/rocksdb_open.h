// Opens a RocksDB database with any supported release of RocksDB. Older releases return a raw
// pointer, and newer ones only a std::unique_ptr.
#pragma once

#include <rocksdb/db.h>
#include <rocksdb/version.h>

#include <memory>

namespace holdfast::storage::mvcc {

// Calls `open` with the output argument that rocksdb::DB::Open and its variants expect, and stores
// the opened database in `db`.
template <class Open>
rocksdb::Status OpenInto(std::unique_ptr<rocksdb::DB>* db, const Open& open) {
#if ROCKSDB_MAJOR >= 10
  return open(db);
#else
  rocksdb::DB* opened = nullptr;
  rocksdb::Status status = open(&opened);
  db->reset(opened);
  return status;
#endif
}

}  // namespace holdfast::storage::mvcc
