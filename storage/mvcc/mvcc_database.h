// The RocksDB under the MVCC store: its options, its opening and checking, its column families, and
// what RocksDB does in the background (dropping old tombstones, failing).
//
// Threads: all methods from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>

#include <rocksdb/db.h>
#include <rocksdb/options.h>

#include "absl/base/thread_annotations.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "storage/mvcc/empty_spans.h"
#include "storage/mvcc/history_files.h"
#include "storage/mvcc/level0_pressure.h"
#include "storage/mvcc/mvcc_record_cache.h"
#include "storage/mvcc/mvcc_store.h"
#include "storage/mvcc/mvcc_write_buffer.h"
#include "storage/mvcc/page_counts.h"

namespace holdfast::storage::mvcc {

// "WHAT: RocksDB's text". DataLoss with a storage::Damage: corrupt, unreadable or missing bytes.
// ResourceExhausted: the disk is full.
absl::Status ToStatus(const rocksdb::Status& status, std::string_view what);

// DataLoss with a storage::Damage: the bytes of `dir` hold, but what they say cannot be.
absl::Status DamagedData(const std::string& dir, std::string_view what);

// The revision up to which bytes may really go. It lies behind the compact revision of every live
// view, since RocksDB's compaction filters and file deletions do not look at snapshots, and behind
// the compact revision of the last flush, since that is what a crash goes back to.
class ReclaimHorizon {
 public:
  void AddView(int64_t compact_revision);
  void RemoveView(int64_t compact_revision);
  void RaiseFlushed(int64_t compact_revision);
  int64_t Current() const;
  bool HasViews() const;

 private:
  mutable absl::Mutex mu_;
  int64_t flushed_ ABSL_GUARDED_BY(mu_) = 0;
  // compact revision -> views of it; at most one per commit that a view still holds.
  std::map<int64_t, int> views_ ABSL_GUARDED_BY(mu_);
};

// Keeps the first background error RocksDB reports: a flush or compaction that failed while nobody
// was waiting for it.
class BackgroundErrors {
 public:
  void Report(const absl::Status& status);
  absl::Status Check() const;

 private:
  std::atomic<bool> failed_ = false;
  mutable absl::Mutex mu_;
  absl::Status first_ ABSL_GUARDED_BY(mu_);
};

class Database {
 public:
  // See MvccStore::Open. `applied` gets what the files hold.
  static absl::StatusOr<std::unique_ptr<Database>> Open(const MvccStore::Options& options,
                                                        AppliedState* applied);
  // Writes what is in memory to disk, unless something failed before: RocksDB then writes no more.
  ~Database();
  Database(const Database&) = delete;
  Database& operator=(const Database&) = delete;

  // WAL off; OK only if no background work has failed either.
  absl::Status Write(rocksdb::WriteBatch* batch);
  // Makes every later Write and Flush fail; returns the first failure, which they will tell.
  absl::Status Fail(const absl::Status& status);
  absl::Status failure() const { return errors_->Check(); }
  // All column families at one point between two writes, synced.
  absl::Status Flush();
  // REQUIRES: a view lives meanwhile, and keeps the segments from being dropped.
  absl::Status Checkpoint(const std::string& dir, AppliedState* applied);
  // Frees what RocksDB has of history and notes behind the horizon: whole files now, the rest when
  // it comes by.
  void ReclaimHistory();

  // Rewrites the files that hold what may go (MvccStore::Defragment). One at a time.
  absl::Status RewriteFiles(std::atomic<bool>* stop);

  // About what the family `history` takes from this revision on.
  uint64_t HistoryBytes(int64_t from_revision) const;
  // Of all column families together.
  uint64_t SumProperty(const std::string& name) const;
  // The approximate size of the state machine's records, such as leases and sessions, and of the
  // notes from this revision on.
  uint64_t MetaBytes(int64_t from_revision) const;
  // The size of the files that a run with large compactions has left in level 0, until the
  // compaction that is due at this start has merged them.
  uint64_t LeftoverBytes() const;

  // The only way to make an iterator, because a plain one can end early without an error (decision
  // 019). It also shows the history below the compact revision, which callers must not visit.
  std::unique_ptr<rocksdb::Iterator> NewIterator(ColumnFamily family,
                                                 rocksdb::ReadOptions options = {}) const;

  rocksdb::DB* db() const { return db_.get(); }
  rocksdb::ColumnFamilyHandle* current() const { return current_; }
  rocksdb::ColumnFamilyHandle* history() const { return history_; }
  rocksdb::ColumnFamilyHandle* meta() const { return meta_; }
  rocksdb::ColumnFamilyHandle* handle(ColumnFamily family) const;
  ReclaimHorizon& horizon() { return *horizon_; }
  // Of `current`.
  RecordCache& records() const { return *records_; }

  // Store K3: whether the index of keys is up to date. Set before any other thread asks.
  bool has_key_index() const { return has_key_index_; }
  void EnableKeyIndex() { has_key_index_ = true; }
  PageCounts& page_counts() const { return page_counts_; }
  EmptySpans& empty_spans() const { return empty_spans_; }

  // Store S8.
  int64_t RoomForDeleted() const { return room_for_deleted_ ? room_for_deleted_() : INT64_MAX; }
  void NoteDropped(int64_t revision) { last_dropping_revision_ = revision; }
  int64_t last_dropping_revision() const { return last_dropping_revision_; }

  HistoryFiles& segments() const { return *segments_; }
  const MvccStore::SegmentOptions& segment_options() const { return segment_options_; }
  const HistoryEnd& history_end_at_open() const { return history_end_at_open_; }
  const ExpiryState& expiry_at_open() const { return expiry_at_open_; }

 private:
  Database() = default;

  absl::Status OpenFiles(const MvccStore::Options& options);
  absl::Status CheckContents(AppliedState* applied);
  absl::Status WriteFormat();
  rocksdb::LevelMetaData Level0() const;
  uint64_t ApproximateBytes(ColumnFamily family, std::string_view begin,
                            std::string_view end) const;
  absl::Status RecoverSegments(const AppliedState& applied);
  absl::Status CopySegments(const std::string& dir, const HistoryEnd& end,
                            int64_t compact_revision);

  // All three are shared with objects that RocksDB keeps.
  std::shared_ptr<ReclaimHorizon> horizon_ = std::make_shared<ReclaimHorizon>();
  std::shared_ptr<BackgroundErrors> errors_ = std::make_shared<BackgroundErrors>();
  std::shared_ptr<Level0Pressure> level0_ = std::make_shared<Level0Pressure>();
  // Both before db_, whose last flush needs them.
  std::unique_ptr<HistoryFiles> segments_;
  std::unique_ptr<rocksdb::Env> env_;
  MvccStore::SegmentOptions segment_options_;
  HistoryEnd history_end_at_open_;
  ExpiryState expiry_at_open_;
  std::unique_ptr<rocksdb::DB> db_;
  rocksdb::ColumnFamilyHandle* current_ = nullptr;  // owned; given back before db_ goes
  rocksdb::ColumnFamilyHandle* history_ = nullptr;
  rocksdb::ColumnFamilyHandle* meta_ = nullptr;
  std::unique_ptr<RecordCache> records_;
  bool has_key_index_ = false;
  mutable PageCounts page_counts_;
  mutable EmptySpans empty_spans_;
  std::string dir_;
  std::function<int64_t()> room_for_deleted_;
  std::atomic<int64_t> last_dropping_revision_ = 0;
  std::atomic<int64_t> reclaimed_revision_ = 0;
  // The oldest of the files of LeftoverBytes, and the size of them all.
  uint64_t leftover_file_ = 0;
  mutable std::atomic<uint64_t> leftover_bytes_ = 0;
};

}  // namespace holdfast::storage::mvcc
