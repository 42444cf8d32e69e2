// The on-disk format of the segment files, which hold the store's history: every put and delete, in
// revision order (Store S1 to S3).
//
//   file:    a header, then entries without gaps. The file is named after its starting position.
//   header:  magic, id, starting position, first revision, the previous segment's starting position
//            and id, CRC32C
//   entry:   CRC32C and the length of the rest; then 0 and the body, or the body's length and the
//            body as an LZ4 block
//   body:    key length, key, record length, the key's record after the event; then the distance in
//            bytes back to the entry with the previous record, or 0 followed by the previous record
//            itself, if there is one
//
// A position is an offset into all segments that the store has ever had, including their headers,
// so no entry is at position 0. An entry's CRC is seeded with its segment's id and its position, so
// bytes that were written for another location fail the check.
//
// All functions are pure. Decoders never read beyond their input, and return nullopt if it is
// malformed or has the wrong size. A record is the encoded state of a key, and is opaque here.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace holdfast::storage::mvcc {

// Identifies a segment. The starting position is not enough, because a crash or a copy may leave a
// different file with the same name.
struct SegmentName {
  uint64_t begin = 0;  // The starting position, which is that of the header.
  uint64_t id = 0;     // Random. 0 means that there is no such segment.
  bool operator==(const SegmentName&) const = default;
};

// Returns the name for a starting position, such as "0000000000001000.history".
std::string SegmentFileName(uint64_t begin);
// Returns the starting position, or nullopt if `name` is not that of a segment file.
std::optional<uint64_t> ParseSegmentFileName(std::string_view name);

struct SegmentHeader {
  SegmentName name;
  int64_t first_revision = 0;  // No event in the segment has a lower revision.
  SegmentName previous;
};
inline constexpr size_t kSegmentHeaderBytes = 6 * 8 + 4;
std::string EncodeSegmentHeader(const SegmentHeader& header);
std::optional<SegmentHeader> DecodeSegmentHeader(std::string_view bytes);

// The positions [begin, end) of consecutive entries in one segment. RocksDB indexes the history
// with one key for each block.
struct HistoryBlock {
  uint64_t begin = 0;
  uint64_t end = 0;
};
std::string EncodeHistoryBlock(const HistoryBlock& block);
std::optional<HistoryBlock> DecodeHistoryBlock(std::string_view bytes);

// Where the valid part of the segments ends. It is committed together with the applied state.
struct HistoryEnd {
  int64_t first_revision = 0;  // Earlier events are stored in RocksDB. 0 means that all events are.
  SegmentName last;
  HistoryBlock tail;  // The entries after the last indexed block, up to the end of the history.
};
std::string EncodeHistoryEnd(const HistoryEnd& end);
std::optional<HistoryEnd> DecodeHistoryEnd(std::string_view bytes);

// One event. It does not own the bytes that it points to.
struct SegmentEntry {
  std::string_view key;
  std::string_view record;
  // The distance in bytes back to the entry with the key's previous record, or 0.
  uint64_t back = 0;
  std::string_view previous = {};  // The previous record, if `back` is 0.
};
// Shorter bodies are not compressed, because LZ4 saves too little on them.
inline constexpr size_t kCompressedBodyBytesMin = 512;
// Returns the size of the entry's body before compression.
size_t SegmentBodyBytes(const SegmentEntry& entry);
// Appends the encoded entry to `out`. `segment_id` and `position` say where it will be stored. If
// `compress` is set, it compresses the body, provided that this saves an eighth. Returns whether
// the body was compressed.
bool AppendSegmentEntry(uint64_t segment_id, uint64_t position, const SegmentEntry& entry,
                        bool compress, std::string* out);
// Returns the total size that the entry at the start of `bytes` declares, without verifying it.
// Returns nullopt if no size can be read.
std::optional<uint64_t> SegmentEntryBytes(std::string_view bytes);
// Decodes `bytes`, which must be exactly one entry. Returns nullopt if they are corrupt or were
// written for another location. The result points into `bytes` or into `decompressed`, a buffer
// that receives the body if it was compressed.
std::optional<SegmentEntry> DecodeSegmentEntry(uint64_t segment_id, uint64_t position,
                                               std::string_view bytes,
                                               std::vector<char>* decompressed);

}  // namespace holdfast::storage::mvcc
