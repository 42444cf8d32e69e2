// The writer's end of the segments: gives each event its position, cuts segments and blocks, and
// holds all of it back until the commit (Store S2, S3).
//
// Threads: one.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "storage/history/history_codec.h"
#include "storage/history/history_files.h"
#include "storage/mvcc/mvcc_codec.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::storage::mvcc {

class HistoryAppender {
 public:
  // A segment ends at this part (one in so many) of all of them, within the options' bounds: a
  // compaction leaves no more than that behind, and a large history has large segments, in which
  // most events find the one before.
  static constexpr uint64_t kSegmentPart = 8;
  // After so many entries in a row that LZ4 did nothing for, only one in so many is tried.
  static constexpr uint64_t kPackTries = 8;

  // `end`: as it was committed last. `files` outlives this.
  HistoryAppender(HistoryFiles* files, const MvccStore::SegmentOptions& options,
                  const HistoryEnd& end);

  // The position of the event that Append is given next.
  uint64_t Place(ModRevision mod);
  // Whether the event that was placed last can point to the record at this position. Else Append
  // copies that record.
  bool Reaches(uint64_t previous_position) const { return previous_position > end_.last.begin; }
  // `previous`: the key's record before, or empty; `previous_position`: that record's, or 0.
  void Append(std::string_view key, std::string_view record, std::string_view previous,
              uint64_t previous_position);

  // What the commit has to say of it: the blocks that are full, each with its last event.
  struct Written {
    std::vector<std::pair<ModRevision, HistoryBlock>> blocks;
    HistoryEnd end;
  };
  // Into the files, not synced.
  absl::StatusOr<Written> Write();

 private:
  struct NewSegment {
    size_t at = 0;  // in pending_
    SegmentHeader header;
  };

  HistoryFiles* const files_;
  const MvccStore::SegmentOptions options_;
  HistoryEnd end_;                   // with what is pending
  uint64_t segment_bytes_max_ = 0;   // of the last one; 0: nothing may be added to it
  std::optional<ModRevision> last_;  // the newest event, if it was placed here
  uint64_t saved_bytes_ = 0;  // by packing, in the last block: its reader has to hold them too
  uint64_t not_packed_ = 0;   // entries in a row that were long enough
  std::string pending_;       // entries
  std::vector<NewSegment> new_segments_;
  std::vector<std::pair<ModRevision, HistoryBlock>> blocks_;
};

}  // namespace holdfast::storage::mvcc
