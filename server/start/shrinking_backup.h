// A backup file that gives its disk space back while it is imported, so that the disk need not hold
// the data twice.
//
// Once the store has made some records durable, the file `imported` beside the backup names their
// frames, and only then are those cut out of the file. After a crash, the import keeps its store
// and reads the backup without them. Frames are self-contained, so the rest is a valid sequence.
//
// One thread at a time may use it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/file.h"

namespace holdfast::server {

// A run of frames that contain only records.
struct ImportedFrames {
  uint64_t begin = 0;
  uint64_t end = 0;
  uint64_t records = 0;
};

// Returns the frames that an earlier import has cut out of the backup in `dir`, if any.
absl::StatusOr<ImportedFrames> ReadImportedFrames(const std::string& dir);

class ShrinkingBackup {
 public:
  struct Options {
    std::string dir;
    std::string name;
    uint64_t bytes = 0;
    ImportedFrames freed = {};
    bool may_shrink = false;
    uint64_t disk_bytes = UINT64_MAX;  // The size of the store's disk.
  };
  static absl::StatusOr<ShrinkingBackup> Open(Options options);

  // A base::FrameReader::Source of the frames that have not been cut out.
  absl::StatusOr<size_t> Read(char* out, size_t n);
  uint64_t position() const { return position_; }
  bool is_whole() const { return options_.freed.records == 0; }

  // Notes that the frame from `begin` to position() has gone into the store.
  void NoteImported(uint64_t begin, uint64_t records);
  // Returns whether those frames take a large part of the disk's room. On an ample disk they never
  // do.
  bool ShouldShrink() const;
  // REQUIRES: the store has made all noted records durable.
  absl::Status Shrink();

 private:
  ShrinkingBackup(Options options, base::OwnedFd fd);
  void FreeImportedFrames();

  Options options_;
  base::OwnedFd fd_;
  ImportedFrames imported_ = options_.freed;
  uint64_t position_ = 0;
  uint64_t step_bytes_ = 0;
};

}  // namespace holdfast::server
