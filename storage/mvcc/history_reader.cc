#include "storage/mvcc/history_reader.h"

#include <algorithm>
#include <optional>
#include <utility>

namespace holdfast::storage::mvcc {
namespace {

constexpr size_t kVerifyBytes = size_t{1} << 20;

// The entry's length cannot be trusted either, so the damage is reported up to the end of what was
// read.
absl::Status BadEntry(const HistoryFiles& files, SegmentName segment, uint64_t position,
                      uint64_t end) {
  return files.DamagedRange(segment, position, end, "an event of the history fails its checksum");
}

// Decodes the entry at the start of `rest` and removes it from `rest`. Returns nullopt if it is
// incomplete or damaged.
std::optional<SegmentEntry> TakeEntry(SegmentName segment, uint64_t position,
                                      std::string_view* rest, std::vector<char>* decompressed) {
  const std::optional<uint64_t> bytes = SegmentEntryBytes(*rest);
  if (!bytes.has_value() || *bytes > rest->size()) return std::nullopt;
  const auto entry =
      DecodeSegmentEntry(segment.id, position, rest->substr(0, *bytes), decompressed);
  if (!entry.has_value() || entry->back > position - segment.begin) return std::nullopt;
  rest->remove_prefix(*bytes);
  return entry;
}

// Reads at least `bytes` bytes and the whole first entry, as far as the segment contains them.
absl::StatusOr<HistoryFiles::ReadResult> ReadWholeEntry(const HistoryFiles& files,
                                                        uint64_t position, size_t bytes) {
  absl::StatusOr<HistoryFiles::ReadResult> piece = files.Read(position, bytes);
  if (!piece.ok()) return piece;
  const uint64_t needed = SegmentEntryBytes(piece->bytes).value_or(0);
  if (needed <= piece->bytes.size() || needed > piece->segment_end - position) return piece;
  return files.Read(position, needed);
}

}  // namespace

absl::Status EntryReader::Load(const HistoryFiles& files, uint64_t position, Loaded* loaded) {
  if (loaded->position == position) return absl::OkStatus();
  loaded->position = 0;
  absl::StatusOr<HistoryFiles::ReadResult> piece = ReadWholeEntry(files, position, kFirstReadBytes);
  if (!piece.ok()) return piece.status();
  loaded->piece = *std::move(piece);
  std::string_view rest = loaded->piece.bytes;
  const std::optional<SegmentEntry> entry =
      TakeEntry(loaded->piece.segment, position, &rest, &loaded->decompressed);
  if (!entry.has_value()) {
    return BadEntry(files, loaded->piece.segment, position, position + rest.size());
  }
  loaded->position = position;
  loaded->entry = *entry;
  return absl::OkStatus();
}

absl::Status EntryReader::Read(const HistoryFiles& files, uint64_t position, HistoryEntry* entry) {
  const size_t own = loaded_[1].position == position ? 1 : 0;
  if (absl::Status status = Load(files, position, &loaded_[own]); !status.ok()) return status;
  const SegmentEntry& found = loaded_[own].entry;
  *entry = {found.key, found.record, found.previous};
  if (found.back == 0) return absl::OkStatus();
  Loaded& before = loaded_[1 - own];
  if (absl::Status status = Load(files, position - found.back, &before); !status.ok())
    return status;
  entry->previous = before.entry.record;
  return absl::OkStatus();
}

absl::Status EntryReader::ReadRecord(const HistoryFiles& files, uint64_t position,
                                     std::string_view* record) {
  if (absl::Status status = Load(files, position, loaded_.data()); !status.ok()) return status;
  *record = loaded_[0].entry.record;
  return absl::OkStatus();
}

absl::Status BlockReader::Load(const HistoryBlock& block) {
  entries_.clear();
  if (block.begin == block.end) return absl::OkStatus();
  absl::StatusOr<HistoryFiles::ReadResult> piece =
      files_->Read(block.begin, block.end - block.begin);
  if (!piece.ok()) return piece.status();
  piece_ = *std::move(piece);
  std::string_view rest = piece_.bytes;
  for (uint64_t position = block.begin; position < block.end;) {
    const size_t left = rest.size();
    std::vector<char> decompressed;
    const std::optional<SegmentEntry> entry =
        TakeEntry(piece_.segment, position, &rest, &decompressed);
    if (!entry.has_value()) return BadEntry(*files_, piece_.segment, position, block.end);
    entries_.push_back({position, *entry, std::move(decompressed)});
    position += left - rest.size();
  }
  return absl::OkStatus();
}

HistoryEntry BlockReader::at(size_t index) const {
  const SegmentEntry& entry = entries_[index].entry;
  return {entry.key, entry.record, entry.previous};
}

absl::Status BlockReader::FindPrevious(size_t index, HistoryEntry* entry) {
  const LocatedEntry& located = entries_[index];
  if (located.entry.back == 0) return absl::OkStatus();
  const uint64_t position = located.position - located.entry.back;
  const auto near =
      std::partition_point(entries_.begin(), entries_.end(),
                           [position](const LocatedEntry& one) { return one.position < position; });
  if (near->position != position) return before_.ReadRecord(*files_, position, &entry->previous);
  entry->previous = near->entry.record;
  return absl::OkStatus();
}

absl::Status VerifyEntries(const HistoryFiles& files, const HistoryBlock& entries) {
  std::vector<char> decompressed;
  for (uint64_t position = entries.begin; position < entries.end;) {
    const auto piece =
        ReadWholeEntry(files, position, std::min<uint64_t>(kVerifyBytes, entries.end - position));
    if (!piece.ok()) return piece.status();
    const uint64_t end = position + piece->bytes.size();
    std::string_view rest = piece->bytes;
    while (TakeEntry(piece->segment, end - rest.size(), &rest, &decompressed).has_value()) {
    }
    // An entry that was only cut off by the read is the first of the next read, which gets all of
    // it.
    if (end - rest.size() == position) return BadEntry(files, piece->segment, position, end);
    position = end - rest.size();
  }
  return absl::OkStatus();
}

}  // namespace holdfast::storage::mvcc
