// The changes that a mirror has served and that no generation holds yet
// (docs/internals/disk-cache.md, "The journal"). Each is appended before it is served, so that a
// crash cannot undo a revocation.
//
// A change names the digest of the set that it applies to. Processes that share the directory
// can therefore append to one file, and a change is never applied to the wrong generation.
//
// Threads: all.
#pragma once

#include <cstdint>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "client/disk/record_log.h"
#include "holdfast/entry.h"
#include "protocol/record_digest.h"
#include "protocol/store_id.h"

namespace holdfast::internal {

// Identifies a set of the store's records.
struct JournalPosition {
  protocol::RecordDigest digest = {};
  protocol::StoreId store = {};  // The file does not keep its time.
  uint64_t revision = 0;
};

struct JournalChange {
  protocol::RecordDigest before = {};
  JournalPosition after = {};
  bool other_history = false;  // The revisions before and after cannot be compared.
  std::vector<Entry> put = {};
  std::vector<std::string> deleted = {};
  // Not 0: the set stays as it is, this revision was refused, and `withdrawn` adds to the keys
  // that are no longer served.
  uint64_t refused_revision = 0;
  std::vector<std::string> withdrawn = {};
};

class Journal {
 public:
  Journal(const std::string& dir, std::string_view stem);

  absl::Status Append(const JournalChange& change);
  // The changes that lead from `generation` to the newest set, in order.
  absl::StatusOr<std::vector<JournalChange>> ChangesAfter(const JournalPosition& generation);
  // Keeps only those changes, and drops a damaged end.
  absl::Status Trim(const JournalPosition& generation);
  absl::Status Remove();

 private:
  std::mutex mutex_;
  const RecordLog log_;
};

// REQUIRES: `entries` is sorted by key. It stays so.
void ApplyChanges(const std::vector<JournalChange>& changes, std::vector<Entry>* entries);

}  // namespace holdfast::internal
