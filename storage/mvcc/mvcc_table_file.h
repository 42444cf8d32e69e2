// A reader of RocksDB table files that lets a lookup of many keys request all their blocks from the
// disk at once (Store D1). RocksDB's own reader needs io_uring for that, which Debian's build
// lacks, and does it only within one file.
//
// A MultiRead with any timeout, however long, never waits. A request that the page cache cannot
// serve returns TimedOut, and the kernel starts to read it from the disk. If the file system does
// not support non-blocking reads, MultiRead waits like any other read.
//
// Thread-safe. Errors use RocksDB's own messages, because mvcc::ToStatus relies on them.
#pragma once

#include <chrono>
#include <memory>
#include <string>

#include <rocksdb/file_system.h>

namespace holdfast::storage::mvcc {

// Set ReadOptions::io_timeout to this for such a non-blocking read.
inline constexpr std::chrono::microseconds kWithoutWaiting{1};

// Opens the table file at `path` with this reader. Returns null if the file cannot be opened.
std::unique_ptr<rocksdb::FSRandomAccessFile> OpenTableFile(const std::string& path);

}  // namespace holdfast::storage::mvcc
