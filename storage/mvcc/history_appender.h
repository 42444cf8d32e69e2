// Appends events (puts and deletes) to the store's history, which is a sequence of segment files.
// It assigns each event its position, a byte offset in the whole history. It decides where segments
// end, and where blocks end, which are the runs of entries that RocksDB indexes with one key each.
// Everything is buffered until the writer calls Write() (Store S2, S3). A record is the encoded
// state of a key after an event.
//
// Not thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "storage/mvcc/history_codec.h"
#include "storage/mvcc/history_files.h"
#include "storage/mvcc/mvcc_codec.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::storage::mvcc {

class HistoryAppender {
 public:
  // A segment is closed when it reaches the size of all segments divided by this, within the bounds
  // in the options. So a compaction leaves at most that fraction behind, and a large history has
  // large segments, in which most events can point to their key's previous event.
  static constexpr uint64_t kSegmentSizeDivisor = 8;
  // After this many consecutive entries that LZ4 could not shrink, only one in this many is tried.
  static constexpr uint64_t kCompressionTries = 8;

  // `options` has the size of a block and the bounds on that of a segment. `end` is the end of the
  // history as of the last commit. `files` must outlive this object.
  HistoryAppender(HistoryFiles* files, const MvccStore::SegmentOptions& options,
                  const HistoryEnd& end);

  // Returns the position of the next event, and starts a new block or segment if one is due. `mod`
  // is the event's revision and its place within that revision. Call it before each Append().
  uint64_t AssignPosition(ModRevision mod);
  // Returns whether the event that was last given a position can point to the record at
  // `previous_position`, which must be in the same segment. Otherwise Append() copies that record.
  bool CanPointTo(uint64_t previous_position) const { return previous_position > end_.last.begin; }
  // Buffers an event. `record` is the key's new record. `previous` is the key's previous record, or
  // empty. `previous_position` is the position of that record, or 0 if there is none to point to.
  void Append(std::string_view key, std::string_view record, std::string_view previous,
              uint64_t previous_position);

  size_t buffered_bytes() const { return pending_.size(); }
  void ReleaseMemory() { pending_.shrink_to_fit(); }

  // What the commit must store in RocksDB: the completed blocks, each with the revision of its last
  // event, and the new end of the history.
  struct WriteResult {
    std::vector<std::pair<ModRevision, HistoryBlock>> blocks;
    HistoryEnd end;
  };
  // Writes the buffered events to the files, without syncing them.
  absl::StatusOr<WriteResult> Write();

 private:
  struct NewSegment {
    size_t at = 0;  // The offset in pending_.
    SegmentHeader header;
  };

  HistoryFiles* const files_;
  const MvccStore::SegmentOptions options_;
  HistoryEnd end_;  // Includes the pending entries.
  // The limit of the last segment. 0 if nothing may be added to it.
  uint64_t segment_bytes_max_ = 0;
  std::optional<ModRevision> last_;  // The newest event, if this object gave it its position.
  // The bytes that compression saved in the last block. They count toward the block's size, because
  // a reader holds the entries uncompressed.
  uint64_t saved_bytes_ = 0;
  // Consecutive entries that were long enough but not compressed.
  uint64_t uncompressed_streak_ = 0;
  std::string pending_;  // Encoded entries that are not written yet.
  std::vector<NewSegment> new_segments_;
  std::vector<std::pair<ModRevision, HistoryBlock>> blocks_;
};

}  // namespace holdfast::storage::mvcc
