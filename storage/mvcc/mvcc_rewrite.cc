#include "storage/mvcc/mvcc_rewrite.h"

#include <algorithm>

#include <absl/cleanup/cleanup.h>
#include <absl/time/clock.h>
#include <absl/time/time.h>
#include <rocksdb/sst_partitioner.h>

#include "storage/mvcc/compaction_space.h"

namespace holdfast::storage::mvcc {
namespace {

constexpr absl::Duration kRewriteRetryPause = absl::Milliseconds(10);
// Files that RocksDB's own compactions keep blocking are left to those compactions.
constexpr int kMaxAttempts = 100;

// "/dir/000012.sst" and "/000012.sst" are the same file.
std::string NameOf(const std::string& path) { return path.substr(path.rfind('/') + 1); }

// The sorted first keys of the last level's files, while this thread rewrites the levels above.
// CompactFiles runs on its caller's thread, so RocksDB's own compactions are not affected.
thread_local std::vector<std::string> rewrite_boundaries;

class BoundaryPartitioner : public rocksdb::SstPartitioner {
 public:
  const char* Name() const override { return "holdfast.BoundaryPartitioner"; }
  rocksdb::PartitionerResult ShouldPartition(const rocksdb::PartitionerRequest& request) override {
    const auto next = std::upper_bound(rewrite_boundaries.begin(), rewrite_boundaries.end(),
                                       request.prev_user_key->ToStringView());
    const bool crosses =
        next != rewrite_boundaries.end() && *next <= request.current_user_key->ToStringView();
    return crosses ? rocksdb::kRequired : rocksdb::kNotRequired;
  }
  bool CanDoTrivialMove(const rocksdb::Slice& /*first*/, const rocksdb::Slice& /*last*/) override {
    return true;
  }
};

class BoundaryPartitionerFactory : public rocksdb::SstPartitionerFactory {
 public:
  const char* Name() const override { return "holdfast.BoundaryPartitionerFactory"; }
  std::unique_ptr<rocksdb::SstPartitioner> CreatePartitioner(
      const rocksdb::SstPartitioner::Context& /*context*/) const override {
    return rewrite_boundaries.empty() ? nullptr : std::make_unique<BoundaryPartitioner>();
  }
};

}  // namespace

std::shared_ptr<rocksdb::SstPartitionerFactory> NewRewritePartitioner() {
  return std::make_shared<BoundaryPartitionerFactory>();
}

FileRewriter::FileRewriter(rocksdb::DB* db, rocksdb::ColumnFamilyHandle* family,
                           const std::atomic<bool>* stop)
    : db_(db), family_(family), stop_(stop), last_level_(db->NumberLevels(family) - 1) {
  // Left to choose, RocksDB aborts if the output level is above the first one that it uses itself.
  options_.compression = db->GetOptions(family).compression;
  options_.output_file_size_limit = db->GetOptions(family).target_file_size_base;
}

rocksdb::Status FileRewriter::Run(const rocksdb::Slice* last_key, bool last_level_too) {
  rocksdb::ColumnFamilyMetaData family;
  db_->GetColumnFamilyMetaData(family_, &family);
  for (const rocksdb::SstFileMetaData& file : family.levels.back().files)
    rewrite_boundaries.push_back(file.smallestkey);
  const absl::Cleanup forget = [] { rewrite_boundaries.clear(); };
  const int split_level = rewrite_boundaries.size() > 1 ? last_level_ - 1 : last_level_;
  // The files on level 0 overlap, so they must move together.
  const std::vector<std::string> newest = FilesOf(0, nullptr);
  if (!newest.empty() && !*stop_) {
    if (rocksdb::Status status = Rewrite(newest, 0, std::min(NextLevelWithFiles(), split_level));
        !status.ok()) {
      return status;
    }
  }
  for (int level = 1; level < last_level_; ++level) {
    if (level + 1 == last_level_) rewrite_boundaries.clear();
    rocksdb::Status status = RewriteEach(FilesOf(level, last_key), level, level + 1);
    if (!status.ok()) return status;
  }
  if (!last_level_too) return rocksdb::Status::OK();
  std::vector<std::string> others = FilesOf(last_level_, last_key);
  std::erase_if(others, [this](const std::string& file) { return written_.contains(file); });
  return RewriteEach(others, last_level_, last_level_);
}

std::vector<std::string> FileRewriter::FilesOf(int level, const rocksdb::Slice* last_key) const {
  rocksdb::ColumnFamilyMetaData family;
  db_->GetColumnFamilyMetaData(family_, &family);
  std::vector<std::string> names;
  for (const rocksdb::SstFileMetaData& file : family.levels[static_cast<size_t>(level)].files) {
    if (last_key == nullptr || rocksdb::Slice(file.smallestkey).compare(*last_key) <= 0) {
      names.push_back(NameOf(file.name));
    }
  }
  return names;
}

int FileRewriter::NextLevelWithFiles() const {
  int level = 1;
  while (level < last_level_ && FilesOf(level, nullptr).empty()) ++level;
  return level;
}

rocksdb::Status FileRewriter::RewriteEach(const std::vector<std::string>& files, int level,
                                          int to_level) {
  for (const std::string& file : files) {
    if (*stop_) break;
    if (rocksdb::Status status = Rewrite({file}, level, to_level); !status.ok()) return status;
  }
  return rocksdb::Status::OK();
}

rocksdb::Status FileRewriter::Rewrite(std::vector<std::string> files, int level, int to_level) {
  for (int attempt = 0; attempt < kMaxAttempts && !files.empty() && !*stop_; ++attempt) {
    if (attempt > 0) absl::SleepFor(kRewriteRetryPause);
    LimitCompactionsToFreeSpace(db_->GetDBOptions(), db_->GetName());
    std::vector<std::string> made;
    rocksdb::Status status =
        db_->CompactFiles(options_, family_, files, to_level, /*output_path_id=*/-1, &made);
    for (const std::string& file : made) written_.insert(NameOf(file));
    if (status.IsCompactionTooLarge()) break;
    // A file is in another compaction, or such a compaction has already removed it.
    const bool taken = status.IsAborted() || status.IsInvalidArgument();
    if (!taken) return status;
    AwaitOtherCompactions(files);
    // The other compaction may have taken only some files, and left the one with the deletions.
    const std::vector<std::string> left = FilesOf(level, nullptr);
    std::erase_if(files,
                  [&left](const std::string& f) { return std::ranges::count(left, f) == 0; });
  }
  return rocksdb::Status::OK();
}

void FileRewriter::AwaitOtherCompactions(const std::vector<std::string>& files) const {
  const auto is_at_work = [&files](const rocksdb::SstFileMetaData& file) {
    return file.being_compacted && std::ranges::count(files, NameOf(file.name)) > 0;
  };
  const auto any_at_work = [this, &is_at_work] {
    rocksdb::ColumnFamilyMetaData family;
    db_->GetColumnFamilyMetaData(family_, &family);
    return std::ranges::any_of(family.levels, [&is_at_work](const rocksdb::LevelMetaData& level) {
      return std::ranges::any_of(level.files, is_at_work);
    });
  };
  while (!*stop_ && any_at_work()) absl::SleepFor(kRewriteRetryPause);
}

}  // namespace holdfast::storage::mvcc
