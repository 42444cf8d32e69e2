#include "storage/mvcc/mvcc_options.h"

#include <algorithm>
#include <string>
#include <utility>

#include <rocksdb/cache.h>
#include <rocksdb/compaction_filter.h>
#include <rocksdb/filter_policy.h>
#include <rocksdb/slice_transform.h>
#include <rocksdb/sst_file_manager.h>
#include <rocksdb/table.h>

#include "base/log.h"
#include "base/strings.h"
#include "storage/file_shrinking.h"
#include "storage/mvcc/compaction_space.h"
#include "storage/mvcc/count_blocks.h"
#include "storage/mvcc/key_index.h"
#include "storage/mvcc/level0_pressure.h"
#include "storage/mvcc/mvcc_codec.h"
#include "storage/mvcc/mvcc_notes.h"
#include "storage/mvcc/mvcc_rewrite.h"

namespace holdfast::storage::mvcc {
namespace {

// Store V4: members with different releases of RocksDB read each other's tables. These settings are
// what release 7.8 writes, and must not follow RocksDB's defaults.
constexpr uint32_t kTableFormatVersion = 5;
constexpr rocksdb::ChecksumType kTableChecksum = rocksdb::kXXH3;
constexpr rocksdb::CompressionType kTableCompression = rocksdb::kLZ4Compression;

// One flush beside the apply thread and one compaction; a second one only once flushed files pile
// up, also beside a defragmentation, which takes a place for as long as it rewrites a file.
constexpr int kBackgroundJobsMax = 3;
constexpr double kBloomBitsPerKey = 10;
constexpr double kMemtableBloomRatio = 0.02;
constexpr size_t kArenaBlockBytesMax = size_t{256} << 10;
constexpr size_t kLogFilesMax = 3;
constexpr size_t kLogFileBytesMax = size_t{4} << 20;
constexpr size_t kManifestBytesMax = size_t{32} << 20;
// A tombstone that no write passes by again goes when its file reaches this age.
constexpr uint64_t kTombstoneSweepSeconds = 24 * 3600;
// Point reads fetch one small block; the history is read in order or seldom.
constexpr size_t kPointBlockBytes = size_t{4} << 10;
constexpr size_t kHistoryBlockBytes = size_t{16} << 10;
// Keys of an index that share a prefix: it takes a third of the room, and stays in the cache.
constexpr int kIndexRestartInterval = 16;
constexpr size_t kCompactionReadBytes = size_t{512} << 10;
constexpr uint64_t kWriteBackBytes = uint64_t{512} << 10;
constexpr int64_t kTrashBytesPerSecond = int64_t{256} << 20;
// Of all table files; beyond it they go at once.
constexpr double kTrashShareMax = 0.75;
// With `large_compactions`. Each compaction of level 0 rewrites the whole level below it, so three
// times as many files make that a third as frequent.
constexpr int kLargeLevel0Files = 12;
constexpr uint64_t kLargeBaseLevelBytes = uint64_t{512} << 20;
// One place for all keys, from which the next insert into a memtable looks on.
constexpr size_t kInsertHintPrefixBytes = 0;

class TombstoneFilter : public rocksdb::CompactionFilter {
 public:
  explicit TombstoneFilter(int64_t horizon) : horizon_(horizon) {}

  const char* Name() const override { return "holdfast.TombstoneFilter"; }
  Decision FilterV2(int /*level*/, const rocksdb::Slice& /*key*/, ValueType type,
                    const rocksdb::Slice& value, std::string* /*new_value*/,
                    std::string* /*skip_until*/) const override {
    Record record;
    if (type != ValueType::kValue || !DecodeRecord(value.ToStringView(), &record)) {
      return Decision::kKeep;  // a read will report bytes that nobody can decode
    }
    return !record.live && record.mod.main <= horizon_ ? Decision::kRemove : Decision::kKeep;
  }

 private:
  const int64_t horizon_;
};

// In place of a range delete, which every lookup of a lease or a session would have to look at.
// It also drops the deleted keys of the index of keys, and blocks that count no key.
class NotesFilter : public rocksdb::CompactionFilter {
 public:
  explicit NotesFilter(int64_t horizon) : horizon_(horizon) {}

  const char* Name() const override { return "holdfast.NotesFilter"; }
  Decision FilterV2(int /*level*/, const rocksdb::Slice& key, ValueType /*type*/,
                    const rocksdb::Slice& value, std::string* /*new_value*/,
                    std::string* /*skip_until*/) const override {
    if (key.ToStringView().starts_with(kKeyIndexPrefix)) {
      const absl::StatusOr<KeyIndexEntry> entry = KeyIndexEntry::Decode(value.ToStringView());
      const bool obsolete = entry.ok() && !entry->live && entry->since <= horizon_;
      return obsolete ? Decision::kRemove : Decision::kKeep;
    }
    if (key.ToStringView().starts_with(kCountBlockPrefix)) {
      const std::optional<CountBlock> block = CountBlock::Decode(value.ToStringView());
      const bool obsolete = block.has_value() && block->live == 0 && block->changed_at <= horizon_;
      return obsolete ? Decision::kRemove : Decision::kKeep;
    }
    const std::optional<int64_t> last = DecodeNotesKey(key.ToStringView());
    return last.has_value() && *last < horizon_ ? Decision::kRemove : Decision::kKeep;
  }

 private:
  const int64_t horizon_;
};

template <class Filter>
class HorizonFilterFactory : public rocksdb::CompactionFilterFactory {
 public:
  explicit HorizonFilterFactory(std::shared_ptr<ReclaimHorizon> horizon)
      : horizon_(std::move(horizon)) {}

  const char* Name() const override { return "holdfast.HorizonFilterFactory"; }
  // One horizon for a whole compaction is safe: a view made while it runs is newer than the
  // horizon.
  std::unique_ptr<rocksdb::CompactionFilter> CreateCompactionFilter(
      const rocksdb::CompactionFilter::Context& /*context*/) override {
    return std::make_unique<Filter>(horizon_->Current());
  }

 private:
  const std::shared_ptr<ReclaimHorizon> horizon_;
};

class ErrorListener : public rocksdb::EventListener {
 public:
  explicit ErrorListener(std::shared_ptr<BackgroundErrors> errors) : errors_(std::move(errors)) {}

  void OnBackgroundError(rocksdb::BackgroundErrorReason /*reason*/,
                         rocksdb::Status* status) override {
    if (status->ok()) return;
    const absl::Status error = ToStatus(*status, "background work of the MVCC store failed");
    LOG_ERROR("{}", base::Message(error));
    errors_->Report(error);
  }

  // After a full disk RocksDB would try again in spite of max_bgerror_resume_count (decision 019).
  void OnErrorRecoveryBegin(rocksdb::BackgroundErrorReason /*reason*/, rocksdb::Status /*error*/,
                            bool* auto_recovery) override {
    *auto_recovery = false;
  }

 private:
  const std::shared_ptr<BackgroundErrors> errors_;
};

rocksdb::DBOptions MakeDbOptions(const MvccStore::Options& options) {
  rocksdb::DBOptions db;
  db.create_if_missing = true;
  db.create_missing_column_families = true;
  // Data and applied index reach the disk together or not at all.
  db.atomic_flush = true;
  db.paranoid_checks = true;
  db.db_write_buffer_size = options.write_buffer_bytes;
  // One fold at a time writes: the simple memtable insert is faster.
  db.allow_concurrent_memtable_write = false;
  db.enable_write_thread_adaptive_yield = false;
  // A background error is final here, so RocksDB must not hide it by trying again.
  db.max_bgerror_resume_count = 0;
  // Store D2: a table goes to the disk piece by piece, each when the one before has arrived.
  db.bytes_per_sync = kWriteBackBytes;
  db.strict_bytes_per_sync = true;
  // Store D3: a table that may go is renamed to *.trash, and shrinks on a thread of RocksDB's.
  db.sst_file_manager.reset(rocksdb::NewSstFileManager(
      rocksdb::Env::Default(), /*info_log=*/nullptr, /*trash_dir=*/"", kTrashBytesPerSecond,
      /*delete_existing_trash=*/true, /*status=*/nullptr, kTrashShareMax, kShrinkStepBytes));
  // Else a compaction reads block by block.
  db.compaction_readahead_size = kCompactionReadBytes;
  // The rest are the segments'.
  db.max_open_files =
      options.open_files_max - std::min(HistoryFiles::kDescriptorsMax, options.open_files_max / 3);
  db.max_background_jobs = kBackgroundJobsMax;
  db.max_manifest_file_size = kManifestBytesMax;
  db.skip_stats_update_on_db_open = true;
  db.info_log_level = rocksdb::WARN_LEVEL;
  db.keep_log_file_num = kLogFilesMax;
  db.max_log_file_size = kLogFileBytesMax;
  db.stats_dump_period_sec = 0;
  db.stats_persist_period_sec = 0;
  return db;
}

}  // namespace

RocksOptions MakeRocksOptions(const MvccStore::Options& options,
                              std::shared_ptr<ReclaimHorizon> horizon,
                              std::shared_ptr<BackgroundErrors> errors) {
  RocksOptions out;
  out.db = MakeDbOptions(options);
  out.db.listeners.push_back(std::make_shared<ErrorListener>(std::move(errors)));

  // Index and filter blocks live in the cache too, cut in partitions: memory is bounded by the
  // cache and not by the number of keys.
  rocksdb::BlockBasedTableOptions table;
  table.format_version = kTableFormatVersion;
  table.checksum = kTableChecksum;
  table.block_cache = rocksdb::NewLRUCache(options.block_cache_bytes, /*num_shard_bits=*/4,
                                           /*strict_capacity_limit=*/false,
                                           /*high_pri_pool_ratio=*/0.5);
  table.cache_index_and_filter_blocks = true;
  table.cache_index_and_filter_blocks_with_high_priority = true;
  table.pin_l0_filter_and_index_blocks_in_cache = true;
  table.index_type = rocksdb::BlockBasedTableOptions::kTwoLevelIndexSearch;
  table.index_block_restart_interval = kIndexRestartInterval;
  table.partition_filters = true;
  table.block_size = kPointBlockBytes;
  table.data_block_index_type = rocksdb::BlockBasedTableOptions::kDataBlockBinaryAndHash;
  table.filter_policy.reset(rocksdb::NewBloomFilterPolicy(kBloomBitsPerKey));

  rocksdb::ColumnFamilyOptions family;
  family.write_buffer_size = options.write_buffer_bytes;
  family.arena_block_size = std::min(kArenaBlockBytesMax, options.write_buffer_bytes / 8);
  family.level_compaction_dynamic_level_bytes = true;
  SizeFilesForDisk(options.disk_bytes, &family);
  DisableWriteStalls(&family);
  family.sst_partitioner_factory = NewRewritePartitioner();
  // What is flushed is written once more soon, by a compaction: compressing it twice would be a
  // tenth of what applying a write costs.
  family.compression = kTableCompression;
  family.compression_per_level = {rocksdb::kNoCompression, kTableCompression};
  family.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
  if (options.memtables != nullptr) family.memtable_factory = options.memtables;

  out.meta = family;
  out.meta.compaction_filter_factory = std::make_shared<HorizonFilterFactory<NotesFilter>>(horizon);
  out.meta.periodic_compaction_seconds = kTombstoneSweepSeconds;

  out.current = family;
  out.current.compaction_filter_factory =
      std::make_shared<HorizonFilterFactory<TombstoneFilter>>(std::move(horizon));
  out.current.periodic_compaction_seconds = kTombstoneSweepSeconds;
  // A put first looks for its key: a new one, or one on disk, need not walk the memtable.
  out.current.memtable_prefix_bloom_size_ratio = kMemtableBloomRatio;
  out.current.memtable_whole_key_filtering = true;
  if (options.large_compactions) {
    out.current.level0_file_num_compaction_trigger = kLargeLevel0Files;
    out.current.max_bytes_for_level_base = kLargeBaseLevelBytes;
  }

  // A fold brings its keys in order: each is near the one before. Not in the history, whose range
  // deletes lie in a memtable of their own: RocksDB would take the place in one for one in the
  // other.
  for (rocksdb::ColumnFamilyOptions* sorted : {&out.meta, &out.current}) {
    sorted->memtable_insert_with_hint_prefix_extractor.reset(
        rocksdb::NewCappedPrefixTransform(kInsertHintPrefixBytes));
  }

  out.history = family;
  table.block_size = kHistoryBlockBytes;
  table.data_block_index_type = rocksdb::BlockBasedTableOptions::kDataBlockBinarySearch;
  // A history key that is looked up exists.
  table.filter_policy.reset();
  table.partition_filters = false;
  out.history.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
  return out;
}

}  // namespace holdfast::storage::mvcc
