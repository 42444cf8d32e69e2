// The change log of one cache file: the file STEM.NUMBER.changes, to which later versions of the
// data are appended (docs/internals/disk-cache.md, "The change log"). Each step says everything
// that a new cache file would say, but has only the records that differ from the step before.
//
// Any process may append without a lock. A step names the cache file and the step that it follows,
// so one that comes too late is ignored. Only one thread at a time may use a ChangeLog.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <limits>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "client/disk/changed_keys.h"
#include "client/disk/generation_file.h"
#include "client/disk/record_log.h"
#include "client/disk/snapshot_summary.h"
#include "client/disk/stored_claim.h"
#include "client/disk/trial_file.h"
#include "holdfast/entry.h"
#include "protocol/record_digest.h"

namespace holdfast::internal {

// Identifies the data of a cache file after some steps of its change log.
struct CachedId {
  uint64_t number = 0;  // The number of the cache file.
  uint32_t step = 0;    // 0 stands for the file itself.
  protocol::RecordDigest digest = {};
  friend bool operator==(const CachedId&, const CachedId&) = default;

  TrialGeneration InProbationFile() const { return {number, digest}; }
  // For a step, this never equals the id of the file itself, even if the records do. A release that
  // knows no change log thus never takes the step's claim.
  TrialGeneration InClaimFile() const;
};

// What the header of a cache file says about its data, for any step.
struct CachedStep {
  CachedId id = {};
  uint64_t revision = 0;
  StoredClaim claim = {};
  std::vector<SnapshotSummary> held_before = {};  // `ago` is as of the time of writing.
};

class ChangeLog {
 public:
  static constexpr uint32_t kAllSteps = std::numeric_limits<uint32_t>::max();
  // Receives a key and its new record, which is null for a deletion. The views last for the call.
  using Visitor = std::function<void(std::string_view key, const EntryView* record)>;

  // `file` is what was read from the cache file at `file_path`. The log is not read yet.
  ChangeLog(const std::string& file_path, const GenerationContent& file);

  // Reads what was appended since the last call, and gives `visit` the changes up to `last_step`.
  // Stops at the first record that is truncated or corrupt.
  void ReadOn(uint32_t last_step = kAllSteps, const Visitor& visit = nullptr);

  // The remaining methods describe what ReadOn has found.
  const CachedStep& newest() const { return newest_; }
  // Returns true if the step has passed its probation. For step 0, the name of the file says that.
  bool IsGood(uint32_t step) const { return is_good_[step]; }
  // Returns the newest step that has passed its probation, or 0.
  uint32_t newest_good() const { return newest_good_; }
  // Returns the newest claim that was written while the wall clock was synchronized.
  const StoredClaim* dated_claim() const;
  absl::Time latest_wall() const { return latest_wall_; }
  // Returns an error if the log is corrupt or unreadable, but not if it is only truncated.
  const absl::Status& health() const { return health_; }
  // Returns false if the log does not end with a whole record, so that no further one can be read.
  bool can_append() const { return can_append_; }
  uint64_t bytes() const { return offset_; }

  // Returns the record for a step after newest(), or nullopt if that is larger than `bytes_max`.
  // `find` returns the step's record of each changed key.
  std::optional<std::string> Encode(const CachedStep& step, bool is_good,
                                    const ChangedKeys& changed, const RecordFinder& find,
                                    uint64_t bytes_max) const;
  // These do not sync the log, and do not change what the other methods return.
  absl::Status Append(std::string_view record) const { return log_.Append(record); }
  absl::Status MarkGood(const CachedId& id) const;
  absl::Status Sync() const { return log_.Sync(); }

 private:
  // Returns false if the record is malformed.
  bool Take(std::string_view record, uint32_t last_step, const Visitor& visit);
  bool TakeSummaries(ByteDecoder& in, std::vector<SnapshotSummary>* summaries) const;
  void EncodeSummaries(const std::vector<SnapshotSummary>& summaries, ByteEncoder& out) const;
  void NoteGood(uint32_t step);

  const RecordLog log_;
  const uint32_t header_crc_;
  CachedStep newest_;
  std::vector<bool> is_good_ = {false};
  uint32_t newest_good_ = 0;
  std::optional<StoredClaim> last_dated_;  // Of a step before newest_.
  absl::Time latest_wall_;
  absl::Status health_;
  bool can_append_ = true;
  uint64_t offset_ = 0;
};

}  // namespace holdfast::internal
