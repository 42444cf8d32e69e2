// Manages the segment files, which hold the store's history of puts and deletes. It tracks which
// files exist, what is synced, and when files are deleted (Store S4 to S7). Data is addressed by
// position, a byte offset into all segments that the store has ever had. history_appender.h and
// history_reader.h interpret the content.
//
// Threads: call Recover() first, with no concurrent calls. After that, only one thread at a time
// may call Begin() and Append(). The other methods are thread-safe.
// Errors: DataLoss with a Damage payload if a segment is missing, truncated, unreadable or from
// another store, and otherwise the file system's error. After a write or sync fails, all later ones
// fail too.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "storage/file.h"
#include "storage/mvcc/history_codec.h"

namespace holdfast::storage::mvcc {

class HistoryFiles {
 public:
  // The maximum number of files open for reading. The least recently used one is closed first.
  static constexpr size_t kOpenMax = 16;
  // Written files stay open until they are synced. Beyond this many, the writer syncs them itself.
  static constexpr size_t kUnsyncedMax = 32;
  // The file descriptors to reserve for this object. It allows for the files of a sync in progress,
  // and as many again that wait for the next one.
  static constexpr int kDescriptorsMax = kOpenMax + 2 * (kUnsyncedMax + 1);
  // Write-back starts in chunks of this size as a file grows. Writing everything at a flush would
  // delay the syncs of the Raft log.
  static constexpr uint64_t kWriteBackBytes = uint64_t{512} << 10;

  // `dir` is the directory of the segment files. `fs` must outlive this object.
  HistoryFiles(FileSystem* fs, std::string dir) : fs_(fs), dir_(std::move(dir)) {}

  // Checks and adopts the segments from `end` back to the one with the compact revision, and
  // removes all others. `end` is where the history ended at the store's last durable commit.
  // Replaying the Raft log rewrites whatever came after `end`. Removes nothing if a segment is
  // damaged.
  absl::Status Recover(const HistoryEnd& end, int64_t compact_revision);

  // Begin() starts a new segment, and Append() writes to the one that was last started. Append()
  // never writes to a recovered file, because a checkpoint may share it.
  // REQUIRES: the new segment begins where the last one ends.
  absl::Status Begin(const SegmentHeader& header);
  absl::Status Append(std::string_view bytes);
  // On success, everything that was appended before the call survives a power loss.
  absl::Status Sync();

  struct ReadResult {
    SegmentName segment;       // The segment that holds the position.
    uint64_t segment_end = 0;  // The position at which the segment's valid data ends.
    std::string bytes;
  };
  // Reads `bytes` bytes at `position`, or fewer if their segment ends earlier. Returns DataLoss if
  // no segment holds the position.
  absl::StatusOr<ReadResult> Read(uint64_t position, size_t bytes) const;
  // Returns a DataLoss error that names the file and the byte range of the positions [begin, end).
  // `what` describes the damage.
  absl::Status DamagedRange(SegmentName segment, uint64_t begin, uint64_t end,
                            std::string what) const;

  // Removes the oldest segment if it has no events at or after `revision`, and returns whether that
  // was the case. The last segment is never removed. `gently` frees the file in steps, so that it
  // does not delay syncs. A failed removal only wastes disk space.
  bool DropOldest(int64_t revision, bool gently);

  // Returns the positions of the entries (encoded events) in each segment that a store with this
  // end and compact revision needs, oldest first.
  // REQUIRES: none of those segments is dropped meanwhile. The same applies to CopyTo().
  std::vector<HistoryBlock> NeededRanges(const HistoryEnd& end, int64_t compact_revision) const;
  // Puts the needed segments into `dir` and syncs them. They are hard-linked, except that the last
  // one is copied, because it may still grow. A segment that cannot be linked is copied too.
  absl::Status CopyTo(const std::string& dir, const HistoryEnd& end,
                      int64_t compact_revision) const;

  uint64_t bytes() const;  // The total size of the files.

 private:
  // Store D5. Only the thread that appends calls it.
  void DropCacheBefore(uint64_t position);

  struct Segment {
    SegmentHeader header;
    uint64_t end = 0;
    uint64_t file_bytes = 0;  // Exceeds the valid data if a crash has left bytes after `end`.
  };
  struct Handle {
    uint64_t begin = 0;
    std::shared_ptr<File> file;
  };

  std::string PathOf(uint64_t begin) const { return dir_ + "/" + SegmentFileName(begin); }
  absl::StatusOr<Segment> CheckSegment(SegmentName name, uint64_t end) const;
  absl::StatusOr<std::shared_ptr<File>> OpenToRead(SegmentName name) const;
  absl::Status CopyFile(const HistoryBlock& entries, const std::string& to) const;
  absl::Status RecordFailure(absl::Status status);

  FileSystem* const fs_;
  const std::string dir_;
  // Locked before mutex_. It keeps a Sync() from returning while another one is still syncing its
  // data.
  std::mutex sync_mutex_;
  mutable std::mutex mutex_;
  // The fields below are guarded by mutex_.
  std::deque<Segment> segments_;
  uint64_t bytes_ = 0;
  std::shared_ptr<File> appending_;
  uint64_t written_back_ = 0;  // The offset in appending_ up to which write-back was started.
  std::vector<std::shared_ptr<File>> unsynced_;
  bool names_unsynced_ = false;
  mutable std::vector<Handle> open_;  // The most recently used is last.
  absl::Status failure_;
  uint64_t dropped_before_ = 0;  // Only DropCacheBefore uses it.
};

}  // namespace holdfast::storage::mvcc
