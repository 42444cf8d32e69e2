// Rewrites the table files of a RocksDB column family, to free the space that deleted records still
// take.
//
// It does not use CompactRange, because that flushes first, and RocksDB 7.8 chooses the column
// families to flush before it waits for the write in progress. With the WAL off, a crash would then
// leave only part of that write. The same applies to a Checkpoint that does its own flush (upstream
// pull request 11148). Nothing here flushes.
#pragma once

#include <atomic>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include <rocksdb/db.h>

namespace holdfast::storage::mvcc {

// For the column family's options. While a FileRewriter moves data down, this splits it at the
// boundaries of the last level's files, so that no step has to rewrite many of those at once.
std::shared_ptr<rocksdb::SstPartitionerFactory> NewRewritePartitioner();

// Rewrites one file after another on the calling thread, so RocksDB can still run the compactions
// that writes need. If one of those has taken a file, the rewriter leaves the file to it and waits
// for it, because the caller of a defragmentation inspects the files afterwards.
class FileRewriter {
 public:
  // Setting `stop`, from any thread, ends the rewrite after the current file, and Run() then
  // returns OK. No argument may be null, and all must outlive this object.
  FileRewriter(rocksdb::DB* db, rocksdb::ColumnFamilyHandle* family, const std::atomic<bool>* stop);

  // Rewrites the files that begin at or before `last_key`, or all files if it is null. It moves
  // their data to the last level, where RocksDB drops deleted records. With `last_level_too`, it
  // then also rewrites the files on that level that it did not write itself. Level 0 is always
  // rewritten whole, because its files overlap. Files for which the disk has no room are skipped.
  rocksdb::Status Run(const rocksdb::Slice* last_key, bool last_level_too);

 private:
  std::vector<std::string> FilesOf(int level, const rocksdb::Slice* last_key) const;
  int NextLevelWithFiles() const;
  rocksdb::Status Rewrite(std::vector<std::string> files, int level, int to_level);
  rocksdb::Status RewriteEach(const std::vector<std::string>& files, int level, int to_level);
  void AwaitOtherCompactions(const std::vector<std::string>& files) const;

  rocksdb::DB* const db_;
  rocksdb::ColumnFamilyHandle* const family_;
  const std::atomic<bool>* const stop_;
  const int last_level_;
  rocksdb::CompactionOptions options_;
  std::set<std::string> written_;
};

}  // namespace holdfast::storage::mvcc
