// A table file as RocksDB reads it, which lets a lookup of many keys ask the disk for all their
// blocks at once (Store D1). RocksDB's own would need io_uring for that, which Debian's lacks, and
// does it within one file only.
//
// A MultiRead with a timeout, however long, waits for nothing: a request that the system's cache
// cannot serve is TimedOut, and on its way from the disk. Where the file system cannot tell, it
// waits as every other read does.
//
// Threads: any. Errors: RocksDB's own texts, which mvcc::ToStatus goes by.
#pragma once

#include <chrono>
#include <memory>
#include <string>

#include <rocksdb/file_system.h>

namespace holdfast::storage::mvcc {

// As ReadOptions::io_timeout.
inline constexpr std::chrono::microseconds kWithoutWaiting{1};

// Null: it cannot be opened.
std::unique_ptr<rocksdb::FSRandomAccessFile> OpenTableFile(const std::string& path);

}  // namespace holdfast::storage::mvcc
