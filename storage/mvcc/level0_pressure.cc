#include "storage/mvcc/level0_pressure.h"

#include <algorithm>
#include <cstdint>
#include <string>

#include "absl/time/clock.h"
#include "absl/time/time.h"

namespace holdfast::storage::mvcc {
namespace {

constexpr absl::Duration kWriteDelayStep = absl::Milliseconds(2);
// The most that one merge rewrites.
constexpr uint64_t kMergedBytesMax = uint64_t{1} << 20;

bool IsAutomatic(const rocksdb::CompactionJobInfo& job) {
  return job.compaction_reason != rocksdb::CompactionReason::kManualCompaction;
}

}  // namespace

void DisableWriteStalls(rocksdb::ColumnFamilyOptions* family) {
  constexpr int kUnreachableFiles = 1 << 30;
  constexpr uint64_t kUnreachableBytes = uint64_t{1} << 60;
  family->level0_slowdown_writes_trigger = kUnreachableFiles;
  family->level0_stop_writes_trigger = kUnreachableFiles;
  family->soft_pending_compaction_bytes_limit = kUnreachableBytes;
  family->hard_pending_compaction_bytes_limit = kUnreachableBytes;
}

void Level0Pressure::Attach(rocksdb::DB* db,
                            const std::vector<rocksdb::ColumnFamilyHandle*>& families) {
  db_ = db;
  for (rocksdb::ColumnFamilyHandle* const handle : families)
    families_.push_back({handle, db->GetOptions(handle).level0_file_num_compaction_trigger});
}

int Level0Pressure::ExcessFiles(const Family& family) const {
  std::string files;
  if (!db_->GetProperty(family.handle, rocksdb::DB::Properties::kNumFilesAtLevelPrefix + "0",
                        &files)) {
    return 0;
  }
  return std::stoi(files) - family.compaction_trigger;
}

void Level0Pressure::DelayWrite(size_t bytes) const {
  absl::Duration slowdown = absl::Seconds(static_cast<double>(bytes) / kSlowBytesPerSecond);
  for (; running_ > 0; slowdown -= kWriteDelayStep) {
    int excess = 0;
    for (const Family& family : families_) excess = std::max(excess, ExcessFiles(family));
    if (excess < (slowdown >= kWriteDelayStep ? kSlowdownFiles : kStopFiles)) return;
    absl::SleepFor(kWriteDelayStep);
  }
}

rocksdb::Status Level0Pressure::MergeSmallFiles() const {
  for (const Family& family : families_) {
    if (running_ > 0 || ExcessFiles(family) < kSlowdownFiles) continue;
    rocksdb::ColumnFamilyMetaData levels;
    db_->GetColumnFamilyMetaData(family.handle, &levels);
    std::vector<std::string> newest;
    uint64_t bytes = 0;
    for (const rocksdb::SstFileMetaData& file : levels.levels.front().files) {
      bytes += file.size;
      if (bytes > kMergedBytesMax) break;
      newest.push_back(file.relative_filename);
    }
    if (newest.size() < 2) continue;
    rocksdb::CompactionOptions options;
    options.compression = rocksdb::kNoCompression;
    rocksdb::Status status = db_->CompactFiles(options, family.handle, newest, /*output_level=*/0);
    // Another compaction may have taken the files, or even this one may not fit.
    const bool is_skipped =
        status.IsAborted() || status.IsInvalidArgument() || status.IsCompactionTooLarge();
    if (!status.ok() && !is_skipped) return status;
  }
  return rocksdb::Status::OK();
}

void Level0Pressure::OnCompactionBegin(rocksdb::DB* /*db*/, const rocksdb::CompactionJobInfo& job) {
  if (IsAutomatic(job)) ++running_;
}

void Level0Pressure::OnCompactionCompleted(rocksdb::DB* /*db*/,
                                           const rocksdb::CompactionJobInfo& job) {
  if (IsAutomatic(job)) --running_;
}

}  // namespace holdfast::storage::mvcc
