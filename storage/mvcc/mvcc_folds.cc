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
class Fold {
 public:
  Fold(Database& database, const Layer& layer, const Committed& from, const Committed& to)
      : database_(database), layer_(layer), from_(from), to_(to), batch_(to.bytes - from.bytes) {}

  absl::Status Write() {
    Collect(Family::kCurrent, {});
    // Keep the events of the compact revision itself, because a client that gets a "compacted"
    // error resumes from there.
    const HistoryKey kept = EncodeHistoryKey({to_.applied.compact_revision, 0});
    Collect(Family::kHistory, AsView(kept));
    if (from_.applied.compact_revision < to_.applied.compact_revision) {
      // Earlier compactions have their own range deletes. Disjoint range deletes stay cheap.
      const HistoryKey begin = EncodeHistoryKey({from_.applied.compact_revision, 0});
      Note(batch_.DeleteRange(database_.history(), AsView(begin), AsView(kept)));
    }
    Collect(Family::kMeta, {});
    CollectState();
    if (status_.ok()) status_ = blocks_.Finish();
    if (status_.ok()) status_ = database_.Write(&batch_);
    return status_.ok() ? blocks_.SplitLargeBlocks() : status_;
  }

 private:
  void Note(const rocksdb::Status& status) {
    if (!status.ok()) status_.Update(ToStatus(status, "cannot build the batch for a flush"));
  }

  // Works in groups, so that the cache misses of many keys overlap.
  void Collect(Family family, std::string_view first_key) {
    constexpr size_t kGroup = 16;
    for (const auto* node = layer_[family].FirstFrom(first_key); node != nullptr;) {
      absl::InlinedVector<const LayerTable::Node*, kGroup> nodes;
      absl::InlinedVector<HashedKey, kGroup> keys;
      for (; node != nullptr && nodes.size() < kGroup; node = node->Next()) {
        node->Prefetch();
        nodes.push_back(node);
        keys.emplace_back(node->key());
      }
      if (family == Family::kCurrent) database_.records().Prefetch(keys);
      for (size_t i = 0; i < nodes.size(); ++i) {
        const Version* const last = nodes[i]->At(to_.number);
        if (last != nullptr && last->commit > from_.number) Add(family, keys[i], last);
      }
    }
  }

  void Add(Family family, const HashedKey& key, const Version* last) {
    if (last->kind != Version::Kind::kDeletion) {
      Note(batch_.Put(database_.handle(family), key.key, last->bytes()));
    } else if (FirstOf(last)->kind != Version::Kind::kFirstValue) {
      Note(batch_.Delete(database_.handle(family), key.key));
    }
    if (family != Family::kCurrent) return;
    database_.records().Store(key, last->bytes(), to_.applied.revision);
    if (database_.has_key_index()) IndexIfCreatedOrDeleted(key.key, last);
  }

  void IndexIfCreatedOrDeleted(std::string_view key, const Version* last) {
    Record record;
    CHECK(DecodeRecord(last->bytes(), &record));
    const KeyIndexEntry entry = KeyIndexEntry::Of(record);
    if (entry.since <= from_.applied.revision || !status_.ok()) return;
    Note(PutKeyIndexEntry(database_, key, entry, &batch_));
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
    Note(batch_.Put(meta, kAppliedKey, EncodeAppliedState(to_.applied)));
    if (database_.has_key_index()) {
      Note(PutKeyIndexRevision(database_, to_.applied.revision, &batch_));
    }
    const int64_t dropped = std::min(database_.last_dropping_revision(), to_.applied.revision);
    if (dropped > to_.applied.compact_revision) {
      std::string bytes;
      base::AppendBigEndian64(bytes, static_cast<uint64_t>(dropped));
      Note(batch_.Put(meta, kDroppedKey, bytes));
    }
    if (to_.expiry != from_.expiry) {
      Note(batch_.Put(meta, kExpiryStateKey, EncodeExpiryState(to_.expiry)));
      Note(batch_.Put(meta, kFormatKey, EncodeFormat(kAttributesFormatVersion)));
    }
    if (to_.history_end.first_revision == 0) return;
    Note(batch_.Put(meta, kHistoryEndKey, EncodeHistoryEnd(to_.history_end)));
    // The new format must be stored no later than the first record that an older release could
    // misread.
    if (from_.history_end.first_revision == 0 && !to_.expiry.uses_attributes) {
      Note(batch_.Put(meta, kFormatKey, EncodeFormat(kSegmentsFormatVersion)));
    }
  }

  Database& database_;
  const Layer& layer_;
  const Committed& from_;
  const Committed& to_;
  rocksdb::WriteBatch batch_;
  BlockUpdate blocks_{database_, &batch_};
  absl::Status status_;
};

}  // namespace

PinnedState::PinnedState(Database& database, const Committed& committed,
                         std::shared_ptr<const Layers> layers,
                         std::shared_ptr<const rocksdb::Snapshot> snapshot)
    : database_(database),
      committed_(committed),
      layers_(std::move(layers)),
      snapshot_(std::move(snapshot)) {
  database_.horizon().AddView(committed_.applied.compact_revision);
}

PinnedState::~PinnedState() { database_.horizon().RemoveView(committed_.applied.compact_revision); }

Folds::Folds(Database& database, const AppliedState& applied, size_t layer_bytes)
    : database_(database),
      layer_bytes_(layer_bytes),
      layers_(std::make_shared<const Layers>(1, std::make_shared<Layer>())),
      snapshot_(TakeSnapshot()) {
  progress_.newest = {.applied = applied,
                      .history_end = database.history_end_at_open(),
                      .expiry = database.expiry_at_open()};
  progress_.folded = progress_.newest;
  // Use a real thread even in a simulation, because it waits for RocksDB, whose threads are always
  // real.
  thread_.Start(base::Runtime::System(), "hf-fold", [this] { Run(); });
}

Folds::~Folds() {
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

std::shared_ptr<const rocksdb::Snapshot> Folds::TakeSnapshot() const {
  rocksdb::DB* const db = database_.db();
  return {db->GetSnapshot(), [db](const rocksdb::Snapshot* taken) { db->ReleaseSnapshot(taken); }};
}

Folds::Progress Folds::progress() const {
  absl::MutexLock lock(&mu_);
  return progress_;
}

std::shared_ptr<const PinnedState> Folds::Pin() const {
  absl::MutexLock lock(&mu_);
  if (pinned_ == nullptr) {
    pinned_ = std::make_shared<const PinnedState>(database_, progress_.newest, layers_, snapshot_);
  }
  return pinned_;
}

std::shared_ptr<const Layers> Folds::layers() const {
  absl::MutexLock lock(&mu_);
  return layers_;
}

absl::Status Folds::Commit(const Committed& commit, std::shared_ptr<const Layers>* layers) {
  const bool full = (*layers)->front()->bytes() >= layer_bytes_;
  std::shared_ptr<Layer> next = full ? std::make_shared<Layer>() : nullptr;
  // Both are released outside the lock, because they may hold the last reference to a buffer.
  const std::shared_ptr<const Layers> layers_before = *layers;
  std::shared_ptr<const PinnedState> pinned_before;
  absl::MutexLock lock(&mu_);
  while (full && sealed_.size() == kSealedMax && !failed_) changed_.Wait(&mu_);
  if (absl::Status status = database_.failure(); !status.ok()) return status;
  CHECK_MSG(commit.number == progress_.newest.number + 1, "two writers at a time");
  progress_.newest = commit;
  pinned_before = std::move(pinned_);
  if (full) {
    Layers more = *layers_;
    more.insert(more.begin(), std::move(next));
    layers_ = std::make_shared<const Layers>(std::move(more));
    sealed_.push_back(commit);
    changed_.SignalAll();
  }
  *layers = layers_;
  return absl::OkStatus();
}

void Folds::Run() {
  for (;;) {
    CommitNumber due = 0;
    {
      absl::MutexLock lock(&mu_);
      while (sealed_.empty() && !stopping_) changed_.Wait(&mu_);
      if (stopping_) return;
      due = sealed_.front().number;
    }
    // The next commit or flush reports a failure.
    if (!FoldUpTo(due).ok()) return;
  }
}

absl::Status Folds::FoldUpTo(CommitNumber number) {
  absl::MutexLock one_at_a_time(&fold_mu_);
  absl::Status status = database_.failure();
  while (status.ok() && progress().folded.number < number) status = FoldOldestLayer();
  if (status.ok()) return status;
  status = database_.Fail(status);
  absl::MutexLock lock(&mu_);
  failed_ = true;
  changed_.SignalAll();
  return status;
}

absl::Status Folds::FoldOldestLayer() {
  std::shared_ptr<const Layers> layers;
  Committed from;
  Committed to;
  {
    absl::MutexLock lock(&mu_);
    layers = layers_;
    from = progress_.folded;
    // A buffer that is not sealed is folded up to its last commit, and stays in use.
    to = sealed_.empty() ? progress_.newest : sealed_.front();
  }
  if (absl::Status status = Fold(database_, *layers->back(), from, to).Write(); !status.ok()) {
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
    layers_ = std::make_shared<const Layers>(layers_->begin(), layers_->end() - 1);
    changed_.SignalAll();
  }
  return absl::OkStatus();
}

}  // namespace holdfast::storage::mvcc
