// The bytes of the history's segments (Store S1 to S3).
//
//   file:    header, then entries without a gap. Its name is the position at which it begins
//   header:  magic, id, begin, first revision, the begin and id of the segment before, CRC32C
//   entry:   CRC32C, length of the rest; then 0 and the body, or the body's length and an LZ4 block
//            of it
//   body:    key length, key, record length, record after the event, then how many bytes back the
//            entry lies whose record came before it; or 0, and that record itself, or nothing
//
// A position counts the bytes of all segments that a store has ever had, headers included; so 0 is
// no entry's. An entry's CRC begins with its segment's id and its position: bytes that were written
// for another place do not pass.
//
// Pure functions. Decoders never read beyond what they are given.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace holdfast::storage::mvcc {

// Which segment is meant: a crash or a copy may leave another file of the same name.
struct SegmentName {
  uint64_t begin = 0;
  uint64_t id = 0;  // random; 0: there is no such segment
  bool operator==(const SegmentName&) const = default;
};

std::string SegmentFileName(uint64_t begin);
// nullopt: a file of another kind.
std::optional<uint64_t> ParseSegmentFileName(std::string_view name);

struct SegmentHeader {
  SegmentName name;
  int64_t first_revision = 0;  // all its events lie here or later
  SegmentName previous;
};
inline constexpr size_t kSegmentHeaderBytes = 6 * 8 + 4;
std::string EncodeSegmentHeader(const SegmentHeader& header);
std::optional<SegmentHeader> DecodeSegmentHeader(std::string_view bytes);

// Entries in a row, of one segment: [begin, end).
struct HistoryBlock {
  uint64_t begin = 0;
  uint64_t end = 0;
};
std::string EncodeHistoryBlock(const HistoryBlock& block);
std::optional<HistoryBlock> DecodeHistoryBlock(std::string_view bytes);

// How far the segments count. It is committed with the applied state.
struct HistoryEnd {
  int64_t first_revision = 0;  // the events before it lie in RocksDB; 0: all do
  SegmentName last;
  HistoryBlock tail;  // behind the last block that has a key of its own; it ends the history
};
std::string EncodeHistoryEnd(const HistoryEnd& end);
std::optional<HistoryEnd> DecodeHistoryEnd(std::string_view bytes);

struct SegmentEntry {
  std::string_view key;
  std::string_view record;
  uint64_t back = 0;
  std::string_view previous = {};  // if `back` is 0
};
// LZ4 finds too little in a shorter body.
inline constexpr size_t kPackedBodyBytesMin = 512;
size_t SegmentBodyBytes(const SegmentEntry& entry);
// `pack`: if that saves an eighth. Returns whether it did.
bool AppendSegmentEntry(uint64_t segment_id, uint64_t position, const SegmentEntry& entry,
                        bool pack, std::string* out);
// What the entry that `bytes` begins with says of its size, unchecked. nullopt: it says nothing.
std::optional<uint64_t> SegmentEntryBytes(std::string_view bytes);
// `bytes`: exactly those. nullopt: no encoder made them for this place. The entry points into them,
// or into `unpacked`.
std::optional<SegmentEntry> DecodeSegmentEntry(uint64_t segment_id, uint64_t position,
                                               std::string_view bytes, std::vector<char>* unpacked);

}  // namespace holdfast::storage::mvcc
