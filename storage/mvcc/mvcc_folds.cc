#include "storage/mvcc/mvcc_folds.h"

#include <utility>

#include <rocksdb/write_batch.h>

#include "absl/container/inlined_vector.h"
#include "base/check.h"
#include "base/log.h"
#include "base/strings.h"
#include "storage/mvcc/count_blocks.h"
#include "storage/mvcc/key_index.h"
#include "storage/mvcc/mvcc_codec.h"

namespace holdfast::storage::mvcc {
namespace {

// Writes the commits (from, to] of one write buffer as one WriteBatch. It adds the last version of
// each key in key order, which is the fastest order for a memtable.
class FoldBatch {
 public:
  FoldBatch(Database& database, const WriteBuffer& buffer, const CommitState& from,
            const CommitState& to)
      : database_(database),
        buffer_(buffer),
        from_(from),
        to_(to),
        batch_(ReservedBytes(to.bytes - from.bytes)) {}

  absl::Status Write() {
    Collect(ColumnFamily::kCurrent, {});
    // Keep the events of the compact revision itself, because a client that gets a "compacted"
    // error resumes from there.
    const HistoryKey kept = EncodeHistoryKey({to_.applied.compact_revision, 0});
    Collect(ColumnFamily::kHistory, AsView(kept));
    if (from_.applied.compact_revision < to_.applied.compact_revision) {
      // Earlier compactions have their own range deletes. Disjoint range deletes stay cheap.
      const HistoryKey begin = EncodeHistoryKey({from_.applied.compact_revision, 0});
      RecordStatus(batch_.DeleteRange(database_.history(), AsView(begin), AsView(kept)));
    }
    Collect(ColumnFamily::kMeta, {});
    CollectState();
    if (status_.ok()) status_ = blocks_.Finish();
    if (status_.ok()) status_ = database_.Write(&batch_);
    return status_.ok() ? blocks_.SplitLargeBlocks() : status_;
  }

 private:
  // The batch also has the index of keys. If it outgrew its memory, it would be copied as a whole.
  static size_t ReservedBytes(uint64_t buffer_bytes) { return buffer_bytes + buffer_bytes / 2; }

  void RecordStatus(const rocksdb::Status& status) {
    if (!status.ok()) status_.Update(ToStatus(status, "cannot build the batch for a flush"));
  }

  // Works in groups, so that the cache misses of many keys overlap.
  void Collect(ColumnFamily family, std::string_view first_key) {
    constexpr size_t kGroup = 16;
    for (const auto* node = buffer_[family].FirstFrom(first_key); node != nullptr;) {
      absl::InlinedVector<const WriteBufferTable::Node*, kGroup> nodes;
      absl::InlinedVector<HashedKey, kGroup> keys;
      for (; node != nullptr && nodes.size() < kGroup; node = node->Next()) {
        node->Prefetch();
        nodes.push_back(node);
        keys.emplace_back(node->key());
      }
      if (family == ColumnFamily::kCurrent) database_.records().Prefetch(keys);
      for (size_t i = 0; i < nodes.size(); ++i) {
        const Version* const last = nodes[i]->At(to_.number);
        if (last != nullptr && last->commit > from_.number) Add(family, keys[i], last);
      }
    }
  }

  void Add(ColumnFamily family, const HashedKey& key, const Version* last) {
    if (last->kind != Version::Kind::kDeletion) {
      RecordStatus(batch_.Put(database_.handle(family), key.key, last->bytes()));
    } else if (FirstOf(last)->kind != Version::Kind::kFirstValue) {
      RecordStatus(batch_.Delete(database_.handle(family), key.key));
    }
    if (family != ColumnFamily::kCurrent) return;
    database_.records().Store(key, last->bytes(), to_.applied.revision);
    if (database_.has_key_index()) IndexIfCreatedOrDeleted(key.key, last);
  }

  void IndexIfCreatedOrDeleted(std::string_view key, const Version* last) {
    Record record;
    CHECK(DecodeRecord(last->bytes(), &record));
    const KeyIndexEntry entry = KeyIndexEntry::Of(record);
    if (entry.since <= from_.applied.revision || !status_.ok()) return;
    RecordStatus(PutKeyIndexEntry(database_, key, entry, &batch_));
    CHECK(DecodeRecord(FirstOf(last)->bytes(), &record));
    status_.Update(blocks_.Add(key, /*existed=*/!record.IsCreation(), entry.live, entry.since));
  }

  // Returns the oldest version of the same key in this fold.
  const Version* FirstOf(const Version* version) const {
    while (version->older != nullptr && version->older->commit > from_.number) {
      version = version->older;
    }
    return version;
  }

  void CollectState() {
    rocksdb::ColumnFamilyHandle* const meta = database_.meta();
    RecordStatus(batch_.Put(meta, kAppliedKey, EncodeAppliedState(to_.applied)));
    if (database_.has_key_index()) {
      RecordStatus(PutKeyIndexRevision(database_, to_.applied.revision, &batch_));
    }
    if (to_.live.has_value())
      RecordStatus(batch_.Put(meta, kLiveCountKey, to_.live->Encode(to_.applied.revision)));
    const int64_t dropped = std::min(database_.last_dropping_revision(), to_.applied.revision);
    if (dropped > to_.applied.compact_revision) {
      std::string bytes;
      base::AppendBigEndian64(bytes, static_cast<uint64_t>(dropped));
      RecordStatus(batch_.Put(meta, kDroppedKey, bytes));
    }
    if (to_.expiry != from_.expiry) {
      RecordStatus(batch_.Put(meta, kExpiryStateKey, EncodeExpiryState(to_.expiry)));
      RecordStatus(batch_.Put(meta, kFormatKey, EncodeFormat(kAttributesFormatVersion)));
    }
    if (to_.history_end.first_revision == 0) return;
    RecordStatus(batch_.Put(meta, kHistoryEndKey, EncodeHistoryEnd(to_.history_end)));
    // The new format must be stored no later than the first record that an older release could
    // misread.
    if (from_.history_end.first_revision == 0 && !to_.expiry.uses_attributes) {
      RecordStatus(batch_.Put(meta, kFormatKey, EncodeFormat(kSegmentsFormatVersion)));
    }
  }

  Database& database_;
  const WriteBuffer& buffer_;
  const CommitState& from_;
  const CommitState& to_;
  rocksdb::WriteBatch batch_;
  BlockUpdate blocks_{database_, &batch_};
  absl::Status status_;
};

}  // namespace

PinnedState::PinnedState(Database& database, const CommitState& committed,
                         std::shared_ptr<const WriteBuffers> buffers,
                         std::shared_ptr<const rocksdb::Snapshot> snapshot)
    : database_(database),
      committed_(committed),
      buffers_(std::move(buffers)),
      snapshot_(std::move(snapshot)) {
  database_.horizon().AddView(committed_.applied.compact_revision);
}

PinnedState::~PinnedState() { database_.horizon().RemoveView(committed_.applied.compact_revision); }

FoldPipeline::FoldPipeline(Database& database, const AppliedState& applied, size_t buffer_bytes,
                           std::optional<LiveCount> live)
    : database_(database),
      buffer_bytes_(buffer_bytes),
      buffers_(std::make_shared<const WriteBuffers>(1, std::make_shared<WriteBuffer>())),
      snapshot_(TakeSnapshot()) {
  progress_.newest = {.applied = applied,
                      .history_end = database.history_end_at_open(),
                      .expiry = database.expiry_at_open(),
                      .live = live};
  progress_.folded = progress_.newest;
  // Use a real thread even in a simulation, because it waits for RocksDB, whose threads are always
  // real.
  thread_.Start(base::Runtime::System(), "hf-fold", [this] { Run(); });
}

FoldPipeline::~FoldPipeline() {
  {
    absl::MutexLock lock(&mu_);
    stopping_ = true;
    changed_.SignalAll();
  }
  thread_.Join();
  // A failure only costs time, because the Raft log is replayed at the next start.
  if (const absl::Status status = FoldUpTo(progress().newest.number); !status.ok()) {
    LOG_WARN("closing the store: {}", base::Message(status));
  }
  absl::MutexLock lock(&mu_);
  pinned_.reset();
  CHECK_MSG(!database_.horizon().HasViews(), "a view outlives its store");
}

std::shared_ptr<const rocksdb::Snapshot> FoldPipeline::TakeSnapshot() const {
  rocksdb::DB* const db = database_.db();
  return {db->GetSnapshot(), [db](const rocksdb::Snapshot* taken) { db->ReleaseSnapshot(taken); }};
}

FoldPipeline::Progress FoldPipeline::progress() const {
  absl::MutexLock lock(&mu_);
  return progress_;
}

std::shared_ptr<const PinnedState> FoldPipeline::Pin() const {
  absl::MutexLock lock(&mu_);
  if (pinned_ == nullptr) {
    pinned_ = std::make_shared<const PinnedState>(database_, progress_.newest, buffers_, snapshot_);
  }
  return pinned_;
}

std::shared_ptr<const WriteBuffers> FoldPipeline::buffers() const {
  absl::MutexLock lock(&mu_);
  return buffers_;
}

absl::Status FoldPipeline::Commit(const CommitState& commit,
                                  std::shared_ptr<const WriteBuffers>* buffers, Seal seal) {
  const bool full = seal == Seal::kAlways || (*buffers)->front()->bytes() >= buffer_bytes_;
  std::shared_ptr<WriteBuffer> next = full ? std::make_shared<WriteBuffer>() : nullptr;
  // Both are released outside the lock, because they may hold the last reference to a buffer.
  const std::shared_ptr<const WriteBuffers> buffers_before = *buffers;
  std::shared_ptr<const PinnedState> pinned_before;
  absl::MutexLock lock(&mu_);
  while (full && sealed_.size() == kSealedMax && !failed_) changed_.Wait(&mu_);
  if (absl::Status status = database_.failure(); !status.ok()) return status;
  CHECK_MSG(commit.number == progress_.newest.number + 1, "two writers at a time");
  progress_.newest = commit;
  pinned_before = std::move(pinned_);
  if (full) {
    WriteBuffers more = *buffers_;
    more.insert(more.begin(), std::move(next));
    buffers_ = std::make_shared<const WriteBuffers>(std::move(more));
    sealed_.push_back(commit);
    changed_.SignalAll();
  }
  *buffers = buffers_;
  return absl::OkStatus();
}

void FoldPipeline::TrimCacheSoon() {
  absl::MutexLock lock(&mu_);
  trim_is_due_ = true;
  changed_.SignalAll();
}

void FoldPipeline::Run() {
  for (;;) {
    CommitNumber due = 0;
    bool trims = false;
    {
      absl::MutexLock lock(&mu_);
      while (sealed_.empty() && !trim_is_due_ && !stopping_) changed_.Wait(&mu_);
      if (stopping_) return;
      trims = std::exchange(trim_is_due_, false);
      if (!sealed_.empty()) due = sealed_.front().number;
    }
    if (trims) database_.records().DropUnread();
    // The next commit or flush reports a failure.
    if (!FoldUpTo(due).ok()) return;
  }
}

absl::Status FoldPipeline::FoldUpTo(CommitNumber number) {
  absl::MutexLock one_at_a_time(&fold_mu_);
  absl::Status status = database_.failure();
  while (status.ok() && progress().folded.number < number) status = FoldOldestBuffer();
  if (status.ok()) return status;
  status = database_.Fail(status);
  absl::MutexLock lock(&mu_);
  failed_ = true;
  changed_.SignalAll();
  return status;
}

absl::Status FoldPipeline::FoldOldestBuffer() {
  std::shared_ptr<const WriteBuffers> buffers;
  CommitState from;
  CommitState to;
  {
    absl::MutexLock lock(&mu_);
    buffers = buffers_;
    from = progress_.folded;
    // A buffer that is not sealed is folded up to its last commit, and stays in use.
    to = sealed_.empty() ? progress_.newest : sealed_.front();
  }
  if (absl::Status status = FoldBatch(database_, *buffers->back(), from, to).Write();
      !status.ok()) {
    return status;
  }
  // These and `buffers` may hold last references, so they are released outside the lock.
  std::shared_ptr<const rocksdb::Snapshot> snapshot = TakeSnapshot();
  std::shared_ptr<const PinnedState> pinned_before;
  absl::MutexLock lock(&mu_);
  progress_.folded = to;
  snapshot_.swap(snapshot);
  pinned_before = std::move(pinned_);
  if (!sealed_.empty() && sealed_.front().number == to.number) {
    sealed_.pop_front();
    buffers_ = std::make_shared<const WriteBuffers>(buffers_->begin(), buffers_->end() - 1);
    changed_.SignalAll();
  }
  return absl::OkStatus();
}

}  // namespace holdfast::storage::mvcc
