// The files of a segmented Raft log: their names, their birth and their end.
//
//   00000000000000000007.log     segment 7
//   spare-00000000000000000003   a retired segment, to be renamed into a later one
//   next.tmp                     a new segment that has no header yet
//   LOCK                         locked by the process that has the log open
//
// A segment gets its final name only after its header and its first frame are durable. So a file
// with that name never is half-born: a damaged header is damage, not a crash.
// Retirement syncs the directory after every single file, oldest first: a crash cannot leave a
// hole in the sequence, in whatever order the disk writes its metadata.
//
// Threads: one (the log thread), except Retire and RemoveUnwantedSpare, of which one runs beside
// it, and StopKeepingSpares and disk_bytes(), any.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "storage/file.h"

namespace holdfast::storage {

// Spares make the next segments cheap (no block allocation, no size change in fdatasync). A roll
// takes one, and a compaction gives some back. This many are kept by default.
inline constexpr size_t kSpareSegments = 2;

struct Segment {
  uint32_t number = 0;
  std::string path;
  uint64_t size_bytes = 0;
  // Shared with reads in flight; a segment that is still being read is removed, not recycled.
  std::shared_ptr<File> file = nullptr;
};

class SegmentDir {
 public:
  // Does nothing on disk. `segment_bytes`: size of a normal segment.
  SegmentDir(FileSystem* fs, std::string dir, uint64_t segment_bytes,
             size_t spares_max = kSpareSegments);

  struct Found {
    std::vector<Segment> segments;  // ascending by number, opened
    size_t spares = 0;
  };
  // Opens what is there. Removes leftovers: next.tmp, spares of another size or too many.
  absl::StatusOr<Found> Scan();

  // Makes segment `number` out of a spare or a new file: `opening` (header and first frame) goes
  // in at offset 0, durably. Room for at least `bytes_min` in all.
  absl::StatusOr<Segment> Create(uint32_t number, std::string_view opening, uint64_t bytes_min);

  // Ends a segment's life, durably: it becomes a spare or is removed.
  absl::Status Retire(Segment segment);
  // No spare is wanted from now until the next Create.
  void StopKeepingSpares() { keeps_spares_ = false; }
  // Removes one spare that is not wanted. Returns false if there is none.
  absl::StatusOr<bool> RemoveUnwantedSpare();

  uint64_t disk_bytes() const { return disk_bytes_.load(std::memory_order_relaxed); }
  const std::string& dir() const { return dir_; }

 private:
  std::string SegmentPath(uint32_t number) const;
  std::string SparePath(uint32_t number) const;
  absl::StatusOr<Segment> OpenSegment(uint32_t number);
  absl::StatusOr<std::vector<uint32_t>> ScanSpares(const std::vector<uint32_t>& numbers);
  std::optional<uint32_t> TakeSpare();

  FileSystem* const fs_;
  const std::string dir_;
  const uint64_t segment_bytes_;
  const size_t spares_max_;
  std::atomic<bool> keeps_spares_{true};
  absl::Mutex spares_mutex_;  // never held while the disk works
  // Numbers from a former life; at most spares_max_.
  std::vector<uint32_t> spares_ ABSL_GUARDED_BY(spares_mutex_);
  std::atomic<uint64_t> disk_bytes_{0};
};

}  // namespace holdfast::storage
