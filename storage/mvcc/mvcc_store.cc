#include "storage/mvcc/mvcc_store.h"

#include <algorithm>
#include <atomic>
#include <filesystem>
#include <mutex>
#include <utility>

#include "base/log.h"
#include "base/strings.h"
#include "storage/mvcc/compaction_space.h"
#include "storage/mvcc/key_index.h"
#include "storage/mvcc/mvcc_database.h"
#include "storage/mvcc/mvcc_events.h"
#include "storage/mvcc/mvcc_folds.h"
#include "storage/mvcc/mvcc_view.h"
#include "storage/mvcc/mvcc_writer.h"

namespace holdfast::storage {

absl::Status MvccStore::View::GetMany(
    absl::Span<const std::string_view> keys,
    absl::FunctionRef<bool(size_t index, const KeyValueView* kv)> visit) const {
  for (size_t i = 0; i < keys.size(); ++i) {
    const auto found = Get(keys[i]);
    if (!found.ok()) return found.status();
    if (!found->has_value()) {
      if (!visit(i, nullptr)) break;
      continue;
    }
    const KeyValue& kv = **found;
    const KeyValueView view = {kv.key,     kv.value, kv.create_revision, kv.mod_revision,
                               kv.version, kv.lease, kv.expires,         kv.metadata};
    if (!visit(i, &view)) break;
  }
  return absl::OkStatus();
}

namespace {

class RocksMvccStore : public MvccStore {
 public:
  RocksMvccStore(std::unique_ptr<mvcc::Database> database, const AppliedState& applied,
                 size_t layer_bytes, std::optional<mvcc::LiveCount> live)
      : database_(std::move(database)), folds_(*database_, applied, layer_bytes, live) {}

  AppliedState applied() const override { return folds_.progress().newest.applied; }

  ExpiryState expiry() const override { return folds_.progress().newest.expiry; }

  std::unique_ptr<View> NewView() const override {
    return std::make_unique<mvcc::RocksView>(folds_.Pin());
  }

  std::unique_ptr<Writer> NewWriter() override {
    return std::make_unique<mvcc::RocksWriter>(*database_, folds_);
  }

  absl::StatusOr<Index> Flush() override {
    const mvcc::CommitState covered = folds_.progress().newest;
    if (absl::Status status = folds_.FoldUpTo(covered.number); !status.ok()) return status;
    if (absl::Status status = database_->Flush(); !status.ok()) return database_->Fail(status);
    database_->horizon().RaiseFlushed(covered.applied.compact_revision);
    return covered.applied.index;
  }

  bool FlushFits() const override {
    constexpr uint64_t kOtherFilesBytes = uint64_t{1} << 20;
    std::error_code error;  // The space is then reported as the largest number.
    return std::filesystem::space(database_->db()->GetName(), error).available >
           database_->SumProperty(rocksdb::DB::Properties::kCurSizeAllMemTables) + UnfoldedBytes() +
               kOtherFilesBytes;
  }

  bool FreeSpace(Pace pace) override {
    database_->ReclaimHistory();
    return database_->segments().DropOldest(database_->horizon().Current(), pace == Pace::kGently);
  }

  absl::StatusOr<AppliedState> Checkpoint(const std::string& dir) override {
    // Held to the end: it keeps the segments that the copy needs.
    const std::shared_ptr<const mvcc::PinnedState> pinned = folds_.Pin();
    absl::Status status = folds_.FoldUpTo(pinned->committed().number);
    AppliedState copied;
    if (status.ok()) status = database_->Checkpoint(dir, &copied);
    if (!status.ok()) return status;
    return copied;
  }

  absl::Status Defragment(std::atomic<bool>* stop) override {
    const std::lock_guard one_at_a_time(defragment_mutex_);
    if (absl::Status status = Flush().status(); !status.ok()) return status;
    while (FreeSpace(Pace::kAtOnce)) {
    }
    const absl::Status status = database_->RewriteFiles(stop);
    return status.ok() ? status : database_->Fail(status);
  }

  uint64_t FitCompactions() override {
    rocksdb::DB* const db = database_->db();
    if (!mvcc::LimitCompactionsToFreeSpace(db->GetDBOptions(), db->GetName())) return 0;
    return std::max(mvcc::NextCompactionBytes(db, database_->current()),
                    mvcc::NextCompactionBytes(db, database_->meta()));
  }

  int64_t last_dropping_revision() const override { return database_->last_dropping_revision(); }

  uint64_t written_bytes() const override { return folds_.progress().newest.bytes; }

  uint64_t disk_bytes() const override {
    return database_->SumProperty(rocksdb::DB::Properties::kTotalSstFilesSize) +
           database_->SumProperty(rocksdb::DB::Properties::kSizeAllMemTables) + UnfoldedBytes() +
           database_->segments().bytes();
  }

  uint64_t current_bytes() const override {
    // The last segment goes only once another one follows. If it counted after its compaction, the
    // values of a last delete could keep the store above its quota with no write left to make.
    const std::shared_ptr<const mvcc::PinnedState> pinned = folds_.Pin();
    // In this order, a compaction in between cannot raise the result.
    const uint64_t leftover = database_->LeftoverBytes();
    const uint64_t files = database_->SumProperty(rocksdb::DB::Properties::kLiveSstFilesSize);
    uint64_t bytes = files - std::min(files, leftover) +
                     database_->SumProperty(rocksdb::DB::Properties::kCurSizeAllMemTables) +
                     UnfoldedBytes();
    const int64_t kept_from = pinned->committed().applied.compact_revision + 1;
    // Store K6: compressed files can be smaller than their live data.
    if (const auto& live = pinned->committed().live) {
      bytes =
          std::min(bytes, live->BytesWithOverhead() + database_->MetaBytes(kept_from) +
                              database_->HistoryBytes(kept_from) + UnfoldedHistoryBytes(kept_from));
    }
    return bytes + mvcc::SegmentBytes(*pinned, kept_from);
  }

  // etcd's is never 0, and its tools divide by it.
  uint64_t in_use_bytes() const override { return std::max<uint64_t>(current_bytes(), 1); }

  uint64_t history_bytes(int64_t from_revision) const override {
    return database_->HistoryBytes(from_revision) + UnfoldedHistoryBytes(from_revision) +
           mvcc::SegmentBytes(*folds_.Pin(), from_revision);
  }

 private:
  uint64_t UnfoldedBytes() const {
    const auto [newest, folded] = folds_.progress();
    return newest.bytes - folded.bytes;
  }

  // As if all those revisions were of one size.
  uint64_t UnfoldedHistoryBytes(int64_t from_revision) const {
    const auto [newest, folded] = folds_.progress();
    const int64_t all = newest.applied.revision - folded.applied.revision;
    if (all == 0 || from_revision > newest.applied.revision) return 0;
    const int64_t asked = std::min(all, newest.applied.revision + 1 - from_revision);
    return (newest.history_bytes - folded.history_bytes) * asked / all;
  }

  const std::unique_ptr<mvcc::Database> database_;
  mvcc::FoldPipeline folds_;
  std::mutex defragment_mutex_;
};

}  // namespace

absl::StatusOr<std::unique_ptr<MvccStore>> MvccStore::Open(const Options& options) {
  const Options fitted = mvcc::WithBuffersForDisk(options);
  AppliedState applied;
  absl::StatusOr<std::unique_ptr<mvcc::Database>> database = mvcc::Database::Open(fitted, &applied);
  if (!database.ok()) return database.status();
  if (const absl::Status indexed = mvcc::OpenKeyIndex(**database, applied.revision);
      !indexed.ok()) {
    LOG_WARN("{}. Counting keys is slower until the next start", base::Message(indexed));
  }
  const absl::StatusOr<mvcc::LiveCount> live = mvcc::LoadLiveCount(**database, applied.revision);
  if (!live.ok()) {
    LOG_WARN("{}. Deleted records count toward the quota until the next start",
             base::Message(live.status()));
  }
  return std::make_unique<RocksMvccStore>(*std::move(database), applied, fitted.layer_bytes,
                                          live.ok() ? std::optional(*live) : std::nullopt);
}

}  // namespace holdfast::storage
