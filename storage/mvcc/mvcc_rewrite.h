// Rewriting the files of a column family in place, to give back what deleted records still take.
//
// Not by CompactRange: that flushes first, and RocksDB 7.8 chooses the families to flush before it
// waits for the write under way. With the WAL off a crash would then leave a part of that write.
// The same holds for Checkpoint with a flush of its own (upstream pull request 11148). Nothing here
// flushes.
#pragma once

#include <atomic>
#include <set>
#include <string>
#include <vector>

#include <rocksdb/db.h>

namespace holdfast::storage::mvcc {

// One file after the other, on the calling thread: what writes need compacted goes on beside it.
// What a compaction of RocksDB's own has taken meanwhile is left to that, and waited for: who
// defragments looks at the files afterwards.
class FileRewriter {
 public:
  // `stop`, once set, ends it after the file at hand.
  FileRewriter(rocksdb::DB* db, rocksdb::ColumnFamilyHandle* family, const std::atomic<bool>* stop);

  // Files that begin at or before `last_key`; null: all. Moves everything to the last level, which
  // is where deleted records go; then, with `last_level_too`, rewrites the files there that this
  // did not write.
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
