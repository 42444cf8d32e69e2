// Reads events (puts and deletes) from the segment files of the store's history, either one by its
// position or a whole block of consecutive entries. Each entry's CRC is checked on every read. A
// position is a byte offset into all segments that the store has ever had. An entry holds one
// event: its key, the key's record (its encoded state after the event), and the previous record or
// a pointer to it. The previous record is empty if the key did not exist before the event.
//
// Only one thread at a time may use an object. Errors are those of HistoryFiles: DataLoss for
// damaged files, and otherwise the file system's error.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "storage/mvcc/history_codec.h"
#include "storage/mvcc/history_files.h"
#include "storage/mvcc/mvcc_codec.h"

namespace holdfast::storage::mvcc {

// Reads single entries, for a walk back through the events of one key. It caches the entry that it
// read to get the previous record. That is the next step's entry, so each step costs one read.
class EntryReader {
 public:
  // Reads the entry at `position` with its previous record. `entry` is valid until the next call.
  absl::Status Read(const HistoryFiles& files, uint64_t position, HistoryEntry* entry);
  // Reads only the record of the entry at `position`. `record` is valid until the next call.
  absl::Status ReadRecord(const HistoryFiles& files, uint64_t position, std::string_view* record);

 private:
  // Most entries are shorter than this. A longer one takes a second read.
  static constexpr size_t kFirstReadBytes = 1024;

  struct Loaded {
    uint64_t position = 0;
    HistoryFiles::ReadResult piece;
    std::vector<char> decompressed;
    SegmentEntry entry;  // Points into `piece` or `decompressed`.
  };
  static absl::Status Load(const HistoryFiles& files, uint64_t position, Loaded* loaded);

  std::array<Loaded, 2> loaded_;
};

// Loads the entries of one block into memory.
class BlockReader {
 public:
  // `files` must outlive this object.
  explicit BlockReader(const HistoryFiles* files) : files_(files) {}

  // Reads and checks the entries of `block`, in place of those loaded before. Call it first.
  absl::Status Load(const HistoryBlock& block);
  size_t size() const { return entries_.size(); }
  // Returns an entry, which is valid until the next Load(). Its `previous` is set only if the entry
  // itself contains that record.
  HistoryEntry at(size_t index) const;
  // Fills in `previous` of the entry that at(index) returned, which may take a disk read. It is
  // valid until the next call.
  absl::Status FindPrevious(size_t index, HistoryEntry* entry);

 private:
  struct LocatedEntry {
    uint64_t position = 0;
    SegmentEntry entry;
    // A vector, so that the bytes keep their address when this struct moves.
    std::vector<char> decompressed;
  };

  const HistoryFiles* const files_;
  HistoryFiles::ReadResult piece_;
  std::vector<LocatedEntry> entries_;
  EntryReader before_;  // Reads previous records that are located before the block.
};

// Reads and checks every entry in `entries`, which must be in one segment. Holds at most one entry
// or 1 MiB in memory.
absl::Status VerifyEntries(const HistoryFiles& files, const HistoryBlock& entries);

}  // namespace holdfast::storage::mvcc
