// What is committed, and its way into RocksDB (Store F1 to F5): the writer fills a
// layer; a full one is sealed, and a thread of this class folds it, which gives RocksDB each of its
// keys once.
//
// Threads: Commit from the writer's; the rest from any.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>

#include <rocksdb/db.h>

#include "absl/base/thread_annotations.h"
#include "absl/status/status.h"
#include "absl/synchronization/mutex.h"
#include "base/runtime.h"
#include "storage/history/history_codec.h"
#include "storage/mvcc/mvcc_database.h"
#include "storage/mvcc/mvcc_layer.h"
#include "storage/mvcc/mvcc_sight.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::storage::mvcc {

// All that a commit leaves beside its versions.
struct Committed {
  CommitNumber number = 0;
  AppliedState applied;
  HistoryEnd history_end;
  ExpiryState expiry = {};
  // Since the store was opened: what went into layers, and of that into the family `history`.
  uint64_t bytes = 0;
  uint64_t history_bytes = 0;
};

// One commit for all its views: keeps its layers and its snapshot, and holds the reclaim horizon.
class PinnedState {
 public:
  // `database` outlives this.
  PinnedState(Database& database, const Committed& committed, std::shared_ptr<const Layers> layers,
              std::shared_ptr<const rocksdb::Snapshot> snapshot);
  ~PinnedState();
  PinnedState(const PinnedState&) = delete;
  PinnedState& operator=(const PinnedState&) = delete;

  Sight sight() const { return {&database_, snapshot_.get(), layers_.get(), committed_.number}; }
  const Committed& committed() const { return committed_; }

 private:
  Database& database_;
  const Committed committed_;
  const std::shared_ptr<const Layers> layers_;
  const std::shared_ptr<const rocksdb::Snapshot> snapshot_;
};

class Folds {
 public:
  // Full layers that may wait for their fold; the writer of one more waits (Store F4).
  static constexpr size_t kSealedMax = 2;

  // `applied`: what `database` holds. That outlives this, and nobody else writes to it.
  Folds(Database& database, const AppliedState& applied, size_t layer_bytes);
  // Folds what is left.
  ~Folds();
  Folds(const Folds&) = delete;
  Folds& operator=(const Folds&) = delete;

  struct Progress {
    Committed newest;
    Committed folded;  // what RocksDB has
  };
  Progress progress() const;
  std::shared_ptr<const PinnedState> Pin() const;
  std::shared_ptr<const Layers> layers() const;

  // Shows the versions of this commit to the views that are made from now on. `layers` becomes
  // what the writer goes on with. Fails only for what has failed before.
  absl::Status Commit(const Committed& commit, std::shared_ptr<const Layers>* layers);
  // Gives RocksDB all commits up to this one, on the caller's thread; commits go on meanwhile.
  absl::Status FoldUpTo(CommitNumber number);

 private:
  void Run();
  absl::Status FoldOldestLayer() ABSL_EXCLUSIVE_LOCKS_REQUIRED(fold_mu_);
  std::shared_ptr<const rocksdb::Snapshot> TakeSnapshot() const;

  Database& database_;
  const size_t layer_bytes_;
  absl::Mutex fold_mu_ ABSL_ACQUIRED_BEFORE(mu_);  // one fold at a time
  mutable absl::Mutex mu_;                         // never held while RocksDB is written to
  absl::CondVar changed_;                          // sealed_, or one of the two flags
  Progress progress_ ABSL_GUARDED_BY(mu_);
  // Hold every commit behind progress_.folded.
  std::shared_ptr<const Layers> layers_ ABSL_GUARDED_BY(mu_);
  // The last commit of each layer but the newest; oldest first.
  std::deque<Committed> sealed_ ABSL_GUARDED_BY(mu_);
  std::shared_ptr<const rocksdb::Snapshot> snapshot_ ABSL_GUARDED_BY(mu_);  // of progress_.folded
  // Of progress_.newest; null until a view asks for it.
  mutable std::shared_ptr<const PinnedState> pinned_ ABSL_GUARDED_BY(mu_);
  bool stopping_ ABSL_GUARDED_BY(mu_) = false;
  bool failed_ ABSL_GUARDED_BY(mu_) = false;  // the database says why
  base::Thread thread_;
};

}  // namespace holdfast::storage::mvcc
