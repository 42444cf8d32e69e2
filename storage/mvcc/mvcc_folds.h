// Publishes the store's commits to readers and moves them into RocksDB (Store F1 to F5 in
// docs/internals/store.md).
//
// The store's single writer commits to an in-memory write buffer. A full buffer is sealed, and a
// background thread then "folds" it: it writes the last version of each key to RocksDB in one
// batch. A fold is not a flush, in which RocksDB writes its own memtables to disk.
//
// Only the writer's thread may call Commit(). The other methods are thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>

#include <rocksdb/db.h>

#include "absl/base/thread_annotations.h"
#include "absl/status/status.h"
#include "absl/synchronization/mutex.h"
#include "base/runtime.h"
#include "storage/mvcc/history_codec.h"
#include "storage/mvcc/live_count.h"
#include "storage/mvcc/mvcc_database.h"
#include "storage/mvcc/mvcc_merged_view.h"
#include "storage/mvcc/mvcc_store.h"
#include "storage/mvcc/mvcc_write_buffer.h"

namespace holdfast::storage::mvcc {

// The state of the store after a commit, apart from the keys and values that it wrote. A commit is
// one batch of applied Raft entries.
struct CommitState {
  CommitNumber number = 0;
  AppliedState applied;     // The last applied Raft entry, the revision and the compact revision.
  HistoryEnd history_end;   // Where the valid events end in the segment files outside RocksDB.
  ExpiryState expiry = {};  // How many keys have an expiry, and a lower bound on the earliest.
  std::optional<LiveCount> live = std::nullopt;  // Unknown if a record could not be read.
  // The bytes added to write buffers since the store was opened: in total, and for the column
  // family `history`.
  uint64_t bytes = 0;
  uint64_t history_bytes = 0;
};

// The state of one commit, shared by all read views of that commit. It keeps the commit's write
// buffers and RocksDB snapshot alive, and keeps compacted data that the views can still read from
// being reclaimed. FoldPipeline::Pin() creates it.
class PinnedState {
 public:
  // `snapshot` and the `buffers` on top of it must together hold every write up to `committed`.
  // `database` must outlive this object.
  PinnedState(Database& database, const CommitState& committed,
              std::shared_ptr<const WriteBuffers> buffers,
              std::shared_ptr<const rocksdb::Snapshot> snapshot);
  ~PinnedState();
  PinnedState(const PinnedState&) = delete;
  PinnedState& operator=(const PinnedState&) = delete;

  // Returns a reader of this commit's keys, which must not outlive this object.
  MergedView merged_view() const {
    return {&database_, snapshot_.get(), buffers_.get(), committed_.number};
  }
  const CommitState& committed() const { return committed_; }

 private:
  Database& database_;
  const CommitState committed_;
  const std::shared_ptr<const WriteBuffers> buffers_;
  const std::shared_ptr<const rocksdb::Snapshot> snapshot_;
};

// Owns the write buffers and the thread that folds them.
class FoldPipeline {
 public:
  // The maximum number of full buffers that wait for their fold. If the writer fills another, it
  // waits (Store F4).
  static constexpr size_t kSealedMax = 2;

  // `applied` is the state that `database` holds. `database` must outlive this object and have no
  // other writer. A buffer is sealed when it reaches `buffer_bytes`.
  FoldPipeline(Database& database, const AppliedState& applied, size_t buffer_bytes,
               std::optional<LiveCount> live = std::nullopt);
  // Folds all remaining commits. A failure is only logged, because the next start replays the Raft
  // log.
  // REQUIRES: no result of Pin() is still held.
  ~FoldPipeline();
  FoldPipeline(const FoldPipeline&) = delete;
  FoldPipeline& operator=(const FoldPipeline&) = delete;

  struct Progress {
    CommitState newest;  // The newest commit that readers can see.
    CommitState folded;  // The newest commit that is in RocksDB.
  };
  Progress progress() const;
  // Returns the state of the newest commit, which stays readable while the pointer is held.
  std::shared_ptr<const PinnedState> Pin() const;
  // Returns the current write buffers, newest first. The writer writes to the first one.
  std::shared_ptr<const WriteBuffers> buffers() const;

  // When a commit seals the buffer that it was written to.
  enum class Seal : uint8_t { kIfFull, kAlways };
  // Makes this commit visible to views that are created from now on. `buffers` must hold the list
  // that the commit was written to, and is set to the list that the writer must use next. Fails
  // only if the database has already failed.
  // REQUIRES: `commit.number` is one more than the newest commit's.
  absl::Status Commit(const CommitState& commit, std::shared_ptr<const WriteBuffers>* buffers,
                      Seal seal = Seal::kIfFull);
  // Folds all commits up to `number` on the caller's thread. New commits can continue meanwhile. A
  // failure is permanent: all later commits and folds fail too.
  // REQUIRES: `number` is not after the newest commit.
  absl::Status FoldUpTo(CommitNumber number);
  // Has the fold thread call RecordCache::DropUnread, which takes too long for the writer.
  void TrimCacheSoon();

 private:
  void Run();
  absl::Status FoldOldestBuffer() ABSL_EXCLUSIVE_LOCKS_REQUIRED(fold_mu_);
  std::shared_ptr<const rocksdb::Snapshot> TakeSnapshot() const;

  Database& database_;
  const size_t buffer_bytes_;
  absl::Mutex fold_mu_ ABSL_ACQUIRED_BEFORE(mu_);  // Allows one fold at a time.
  mutable absl::Mutex mu_;                         // Never held during a write to RocksDB.
  absl::CondVar changed_;  // Signaled when sealed_ or one of the flags changes.
  Progress progress_ ABSL_GUARDED_BY(mu_);
  // These hold every commit after progress_.folded.
  std::shared_ptr<const WriteBuffers> buffers_ ABSL_GUARDED_BY(mu_);
  // The last commit of each buffer except the newest, oldest first.
  std::deque<CommitState> sealed_ ABSL_GUARDED_BY(mu_);
  // As of progress_.folded.
  std::shared_ptr<const rocksdb::Snapshot> snapshot_ ABSL_GUARDED_BY(mu_);
  // The state of progress_.newest. Null until a view asks for it.
  mutable std::shared_ptr<const PinnedState> pinned_ ABSL_GUARDED_BY(mu_);
  bool trim_is_due_ ABSL_GUARDED_BY(mu_) = false;
  bool stopping_ ABSL_GUARDED_BY(mu_) = false;
  bool failed_ ABSL_GUARDED_BY(mu_) = false;  // database_.failure() has the reason.
  base::Thread thread_;
};

}  // namespace holdfast::storage::mvcc
