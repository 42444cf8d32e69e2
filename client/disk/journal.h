// The journal of a disk cache holds the changes that a mirror (a client's in-memory copy of a
// prefix) has served but that are not in a cache file, which is a full snapshot, yet
// (docs/internals/disk-cache.md, "The journal"). Each change is appended before it is served, so
// that a crash cannot undo a revocation. A change stays until the next cache file, although the
// change log soon has it too.
//
// A change includes the digest of the snapshot that it applies to. Processes that share the
// directory can therefore append to one file, and a change is never applied to the wrong cache
// file.
//
// Journal is thread-safe.
#pragma once

#include <cstdint>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "client/disk/record_log.h"
#include "client/versions/record_batch.h"
#include "holdfast/entry.h"
#include "protocol/record_digest.h"
#include "protocol/store_id.h"

namespace holdfast::internal {

// Identifies a snapshot of the store's records.
struct JournalPosition {
  protocol::RecordDigest digest = {};
  // The cluster and its incarnation, an id that changes with a restore or a forced recovery. The
  // journal does not store `store.since_ms`, the time at which this store replaced another.
  protocol::StoreId store = {};
  uint64_t revision = 0;
  friend bool operator==(const JournalPosition&, const JournalPosition&) = default;
};

// One step from the snapshot with the digest `before` to the snapshot `after`.
struct JournalChange {
  protocol::RecordDigest before = {};
  JournalPosition after = {};
  // True if the store was replaced or rolled back, so that the revisions before and after cannot be
  // compared.
  bool other_history = false;
  std::vector<Entry> put = {};
  std::vector<std::string> deleted = {};  // Keys.
  // If this is not 0, the mirror rejected this revision. The records stay unchanged, and
  // `withdrawn` lists further keys that the mirror no longer serves.
  uint64_t rejected_revision = 0;
  std::vector<std::string> withdrawn = {};
  // Keys whose rejected change Accounts, or an agent's Workers KV, has enforced. Only those readers
  // stop serving them.
  std::vector<std::string> enforced = {};
};

class Journal {
 public:
  // Uses the file `<dir>/<stem>.journal`, but does not open it yet. `stem` is the common beginning
  // of the names of one prefix's files, as CacheStem (cache_directory.h) returns it.
  Journal(const std::string& dir, std::string_view stem);

  // Creates the file if necessary, and does not sync it. Returns ResourceExhausted if the disk is
  // full or the file would exceed 64 MiB.
  absl::Status Append(const JournalChange& change);
  // Returns the changes that lead from `cache_file` to the newest snapshot, in order. A missing
  // file counts as empty, and a truncated last change is ignored. Returns DataLoss if the file is
  // corrupt before its end.
  absl::StatusOr<std::vector<JournalChange>> ChangesAfter(const JournalPosition& cache_file);
  // Keeps only the changes that ChangesAfter returns, and drops a damaged tail. It does nothing
  // unless `is_newest` confirms that no newer cache file exists, whose changes would be lost.
  absl::Status Trim(const JournalPosition& cache_file, absl::FunctionRef<bool()> is_newest);
  uint64_t Bytes() const { return log_.Bytes(); }
  // While this is true, this process can start from no cache file. Trim replaces such a journal.
  bool IsForbidden() const { return log_.IsForbidden(); }
  // Makes the Trim of another process fail, if one has begun.
  void StopTrims() const { log_.StopRewrites(); }
  // Drops the truncated last change that ChangesAfter has found, if it has. What is appended behind
  // one would never be read.
  absl::Status DropTornTail();
  // Removes the file. A missing file is not an error.
  absl::Status Remove();
  // Makes all cache files unusable until the next Trim or Remove, even without a free descriptor.
  void Invalidate();

 private:
  std::mutex mutex_;
  const RecordLog log_;
  bool is_torn_ = false;
};

// Applies the changes in order.
void ApplyChanges(const std::vector<JournalChange>& changes, RecordBatch* entries);

}  // namespace holdfast::internal
