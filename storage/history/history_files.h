// The segments of a store's history as files: which there are, what of them is synced, and when
// they go (Store S4 to S7). What the bytes say is the business of history_appender.h and
// history_reader.h.
//
// Threads: Recover first and alone. Then Begin and Append from one at a time, the rest from any.
// Errors: DataLoss with a Damage for what is missing, short, foreign or unreadable; else the file
// system's. After a failed write or sync every later one fails.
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
#include "storage/history/history_codec.h"

namespace holdfast::storage::mvcc {

class HistoryFiles {
 public:
  // Open for reading; who was not used for longest is closed.
  static constexpr size_t kOpenMax = 16;
  // Open until they are synced. With more, the writer syncs them itself.
  static constexpr size_t kUnsyncedMax = 32;
  // Those of a sync that is under way, and as many again behind it.
  static constexpr int kDescriptorsMax = kOpenMax + 2 * (kUnsyncedMax + 1);
  // Bytes go to the disk as they come: all at a flush, they would stand before the log's syncs.
  static constexpr uint64_t kWriteBackBytes = uint64_t{512} << 10;

  // `fs` outlives this.
  HistoryFiles(FileSystem* fs, std::string dir) : fs_(fs), dir_(std::move(dir)) {}

  // Takes up the segments from `end` back to the compact revision's, and removes all others: what
  // lies behind is written anew by the replay. Nothing is removed if one is damaged.
  absl::Status Recover(const HistoryEnd& end, int64_t compact_revision);

  // Append goes to the segment of the last Begin, never to a file that was found: that may be a
  // checkpoint's too. REQUIRES: it begins at the end of the last one.
  absl::Status Begin(const SegmentHeader& header);
  absl::Status Append(std::string_view bytes);
  // All that was appended before the call survives a power cut.
  absl::Status Sync();

  struct Piece {
    SegmentName segment;
    uint64_t segment_end = 0;
    std::string bytes;
  };
  // So many bytes; fewer where their segment ends.
  absl::StatusOr<Piece> Read(uint64_t position, size_t bytes) const;
  // DataLoss that names the file and the bytes of [begin, end).
  absl::Status Damaged(SegmentName segment, uint64_t begin, uint64_t end, std::string what) const;

  // Removes the oldest one if it holds nothing of this revision or a later one, and tells whether
  // that was so. A failure only costs room.
  bool DropOldest(int64_t revision, bool gently);

  // Where the entries lie that a store with this end and compact revision needs, segment by
  // segment. REQUIRES: none of them is dropped meanwhile; so for the next.
  std::vector<HistoryBlock> Needed(const HistoryEnd& end, int64_t compact_revision) const;
  // Gives those to `dir`, synced: by link, and the last one, which may still grow, as a copy.
  absl::Status CopyTo(const std::string& dir, const HistoryEnd& end,
                      int64_t compact_revision) const;

  uint64_t bytes() const;  // of the files

 private:
  struct Segment {
    SegmentHeader header;
    uint64_t end = 0;
    uint64_t file_bytes = 0;  // more than it has, if a crash has left some behind its end
  };
  struct Handle {
    uint64_t begin = 0;
    std::shared_ptr<File> file;
  };

  std::string PathOf(uint64_t begin) const { return dir_ + "/" + SegmentFileName(begin); }
  absl::StatusOr<Segment> Examine(SegmentName name, uint64_t end) const;
  absl::StatusOr<std::shared_ptr<File>> OpenToRead(SegmentName name) const;
  absl::Status CopyFile(const HistoryBlock& entries, const std::string& to) const;
  absl::Status Keep(absl::Status status);

  FileSystem* const fs_;
  const std::string dir_;
  std::mutex sync_mutex_;  // before mutex_; a Sync must not return while another does its work
  mutable std::mutex mutex_;
  // All under mutex_.
  std::deque<Segment> segments_;
  uint64_t bytes_ = 0;
  std::shared_ptr<File> appending_;
  uint64_t written_back_ = 0;  // of that file
  std::vector<std::shared_ptr<File>> unsynced_;
  bool names_unsynced_ = false;
  mutable std::vector<Handle> open_;  // the last used at the end
  absl::Status failure_;
};

}  // namespace holdfast::storage::mvcc
