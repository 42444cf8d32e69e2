// Events out of the segments: one by its position, or all of a block. Each entry's CRC is checked
// whenever it is read.
//
// Threads: one at a time for each object. Errors: as HistoryFiles'.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "storage/history/history_codec.h"
#include "storage/history/history_files.h"
#include "storage/mvcc/mvcc_codec.h"

namespace holdfast::storage::mvcc {

// For a walk back through one key's events: the entry that was read for its record is the next
// step's own, so a step is one read.
class EntryReader {
 public:
  // `entry` is valid until the next call.
  absl::Status Read(const HistoryFiles& files, uint64_t position, HistoryEntry* entry);
  // Only the record of that entry; valid as long.
  absl::Status ReadRecord(const HistoryFiles& files, uint64_t position, std::string_view* record);

 private:
  // Most entries are shorter; a longer one takes a second read.
  static constexpr size_t kFirstReadBytes = 1024;

  struct Loaded {
    uint64_t position = 0;
    HistoryFiles::Piece piece;
    std::vector<char> unpacked;
    SegmentEntry entry;  // points into one of the two
  };
  static absl::Status Load(const HistoryFiles& files, uint64_t position, Loaded* loaded);

  std::array<Loaded, 2> loaded_;
};

// The entries of one block, in memory.
class BlockReader {
 public:
  // `files` outlives this.
  explicit BlockReader(const HistoryFiles* files) : files_(files) {}

  absl::Status Load(const HistoryBlock& block);
  size_t size() const { return entries_.size(); }
  // Without `previous`, unless that costs nothing. Valid until the next Load.
  HistoryEntry at(size_t index) const;
  // Adds it to what `at` gave; valid until the next call.
  absl::Status FindPrevious(size_t index, HistoryEntry* entry);

 private:
  struct Placed {
    uint64_t position = 0;
    SegmentEntry entry;
    std::vector<char> unpacked;  // its bytes stay where they are when this moves
  };

  const HistoryFiles* const files_;
  HistoryFiles::Piece piece_;
  std::vector<Placed> entries_;
  EntryReader before_;  // for what lies before the block
};

// Reads every entry of `entries`, which lie in one segment. Holds one of them, or a mebibyte.
absl::Status VerifyEntries(const HistoryFiles& files, const HistoryBlock& entries);

}  // namespace holdfast::storage::mvcc
