#include "storage/mvcc/compaction_space.h"

#include <algorithm>
#include <filesystem>
#include <system_error>

#include <rocksdb/sst_file_manager.h>

namespace holdfast::storage::mvcc {
namespace {

// A file is compacted together with about ten files of the next level.
constexpr uint64_t kFilesPerCompaction = 12;

// From 16 GiB on, this is at least RocksDB's default.
uint64_t TableBytesFor(uint64_t disk_bytes) {
  constexpr uint64_t kTablesPerDisk = 256;
  constexpr uint64_t kBytesMin = uint64_t{1} << 20;
  return std::max(disk_bytes / kTablesPerDisk, kBytesMin);
}

uint64_t TableBytesIn(const std::string& dir) {
  uint64_t bytes = 0;
  std::error_code error;
  for (std::filesystem::directory_iterator it(dir, error), end; it != end; it.increment(error)) {
    const uint64_t size = it->file_size(error);
    if (!error && it->path().extension() == ".sst") bytes += size;
  }
  return bytes;
}

}  // namespace

MvccStore::Options WithBuffersForDisk(MvccStore::Options options) {
  const uint64_t table_bytes = TableBytesFor(options.disk_bytes);
  options.layer_bytes = std::min(options.layer_bytes, table_bytes);
  options.write_buffer_bytes = std::min(options.write_buffer_bytes, 2 * table_bytes);
  options.segments.segment_bytes_max =
      std::min(options.segments.segment_bytes_max, 2 * table_bytes);
  return options;
}

void SizeFilesForDisk(uint64_t disk_bytes, rocksdb::ColumnFamilyOptions* family) {
  const uint64_t table_bytes = TableBytesFor(disk_bytes);
  if (table_bytes >= family->target_file_size_base) return;
  family->target_file_size_base = table_bytes;
  family->max_bytes_for_level_base = 4 * table_bytes;
  family->max_compaction_bytes = kFilesPerCompaction * table_bytes;
}

bool LimitCompactionsToFreeSpace(const rocksdb::DBOptions& options, const std::string& dir) {
  constexpr uint64_t kAmpleBytes = uint64_t{16} << 30;
  constexpr uint64_t kForOtherFilesMax = uint64_t{64} << 20;
  rocksdb::SstFileManager& files = *options.sst_file_manager;
  std::error_code error;
  const std::filesystem::space_info disk = std::filesystem::space(dir, error);
  if (error || disk.available >= kAmpleBytes) {
    files.SetMaxAllowedSpaceUsage(0);
    return false;
  }
  const uint64_t for_others = std::min({kForOtherFilesMax, disk.capacity / 32, disk.available / 2});
  const uint64_t tracked = files.GetTotalSize();
  const uint64_t allowed =
      (tracked > 0 ? tracked : TableBytesIn(dir)) + disk.available - for_others;
  // Reaching the maximum would fail a flush, whereas the buffer counts only for compactions.
  constexpr uint64_t kUnreachable = uint64_t{1} << 60;
  files.SetCompactionBufferSize(kUnreachable - allowed);
  files.SetMaxAllowedSpaceUsage(kUnreachable);
  return true;
}

uint64_t NextCompactionBytes(rocksdb::DB* db, rocksdb::ColumnFamilyHandle* family) {
  rocksdb::ColumnFamilyMetaData files;
  db->GetColumnFamilyMetaData(family, &files);
  // All of level 0 is compacted at once, with a level that is smaller than the second term.
  return std::min(files.size,
                  files.levels.front().size +
                      kFilesPerCompaction * db->GetOptions(family).target_file_size_base);
}

}  // namespace holdfast::storage::mvcc
