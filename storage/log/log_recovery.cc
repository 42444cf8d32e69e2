#include "storage/log/log_recovery.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <optional>
#include <utility>

#include "base/strings.h"
#include "storage/damage.h"
#include "storage/log/log_record.h"
#include "storage/log/log_scan.h"

namespace holdfast::storage {
namespace {

constexpr std::string_view kWhatToDo =
    "the log was left as it is. A member with this log must not vote or acknowledge writes: it has "
    "to be replaced by a new member that copies the data from the others (docs/run/recover.md)";
// How finely an unreadable file is searched for the place: a sector of today's disks.
constexpr size_t kProbeBytes = 4096;

// The state that the frames add up to, so far.
class Replay {
 public:
  // False: a record makes no sense after those before it.
  bool ApplyFrame(const Segment& segment, uint64_t frame_offset, std::string_view body) {
    RecordCursor cursor(body);
    while (const std::optional<Record> record = cursor.Next()) {
      const LogSlot slot = {.segment = segment.number,
                            .offset = static_cast<uint32_t>(frame_offset + record->offset),
                            .bytes = record->bytes};
      if (!ApplyRecord(*record, slot)) return false;
    }
    return true;
  }

  // Hands the result over. REQUIRES: no further call.
  void MoveTo(LogRecovery& out) {
    out.log.hard_state = hard_state_;
    out.log.mark = std::move(mark_);
    out.log.last = index_.last();
    out.log.term_runs = index_.RunsFrom(out.log.mark.index + 1);
    for (auto& [index, entry] : configs_) out.log.config_entries.push_back(std::move(entry));
    out.index = std::move(index_);
  }

  bool HasAllEntriesBehindMark() const { return index_.first() <= mark_.index + 1; }
  bool has_hard_state() const { return has_hard_state_; }
  bool has_base() const { return has_base_; }
  Index first() const { return index_.first(); }
  Index last() const { return index_.last(); }
  Index mark_index() const { return mark_.index; }

 private:
  bool ApplyRecord(const Record& record, LogSlot slot) {
    switch (record.type) {
      case RecordType::kEntry:
        return ApplyEntry(record.payload, slot);
      case RecordType::kHardState: {
        const std::optional<HardState> state = DecodeHardState(record.payload);
        if (!state.has_value() || state->term < hard_state_.term) return false;
        hard_state_ = *state;
        has_hard_state_ = true;
        return true;
      }
      case RecordType::kMark:
        return ApplyMark(DecodeMark(record.payload));
      case RecordType::kReset:
        return ApplyReset(DecodeMark(record.payload));
      case RecordType::kBase:
        return ApplyBase(DecodeBase(record.payload));
    }
    return false;
  }

  bool ApplyEntry(std::string_view payload, LogSlot slot) {
    const std::optional<EntryHead> entry = DecodeEntryHead(payload);
    if (!has_base_ || !entry.has_value()) return false;
    const Index index = entry->index;
    if (index <= mark_.index || index > index_.last() + 1) return false;
    if (index > index_.first() && index_.TermAt(index - 1) > entry->term) return false;
    index_.Append(index, entry->term, slot);
    configs_.erase(configs_.lower_bound(index), configs_.end());
    if (entry->type == EntryType::kConfig) {
      configs_.emplace(index, std::make_shared<const Entry>(*DecodeEntry(payload)));
    }
    return true;
  }

  bool ApplyMark(std::optional<LogMark> mark) {
    // The first mark opens the oldest segment; the base that follows it sets the index.
    if (!mark.has_value() || mark->index < mark_.index) return false;
    if (has_base_ && mark->index > index_.last()) return false;
    mark_ = *std::move(mark);
    configs_.erase(configs_.begin(), configs_.upper_bound(mark_.index));
    return true;
  }

  bool ApplyReset(std::optional<LogMark> mark) {
    if (!has_base_ || !mark.has_value()) return false;
    mark_ = *std::move(mark);
    index_.Reset(mark_.index + 1);
    configs_.clear();
    return true;
  }

  bool ApplyBase(std::optional<Index> last) {
    if (!last.has_value() || *last < mark_.index) return false;
    if (has_base_) return *last == index_.last();
    has_base_ = true;
    index_.Reset(*last + 1);
    return true;
  }

  HardState hard_state_;
  bool has_hard_state_ = false;
  LogMark mark_;
  LogIndex index_;
  std::map<Index, EntryRef> configs_;  // kConfig entries above the mark
  bool has_base_ = false;              // of the oldest segment: before it the index means nothing
};

// The first entry that a frame holds; 0: none.
Index FirstEntryIn(std::string_view body) {
  RecordCursor cursor(body);
  while (const std::optional<Record> record = cursor.Next()) {
    if (record->type != RecordType::kEntry) continue;
    const std::optional<EntryHead> entry = DecodeEntryHead(record->payload);
    return entry.has_value() ? entry->index : Index(0);
  }
  return Index(0);
}

// Where a file that as a whole cannot be read begins and ends to be unreadable.
struct ByteRange {
  uint64_t first = 0;
  uint64_t last = 0;
};
ByteRange UnreadableIn(const File& file, uint64_t size) {
  std::optional<ByteRange> range;
  for (uint64_t at = 0; at < size; at += kProbeBytes) {
    if (file.ReadAt(at, kProbeBytes).ok()) continue;
    if (!range.has_value()) range = ByteRange{.first = at};
    range->last = std::min(at + kProbeBytes, size) - 1;
  }
  // A disk that reads at the second try has lost this range all the same: nobody knows what it
  // gave.
  return range.value_or(ByteRange{.first = 0, .last = size == 0 ? 0 : size - 1});
}

// Entries that damage takes along; first 0: not known. last 0: all from `first` on.
struct IndexRange {
  Index first = Index(0);
  Index last = Index(0);
};

class Recovery {
 public:
  Recovery(const std::string& dir, const SegmentDir::Found& found) : dir_(dir), found_(found) {}

  absl::StatusOr<LogRecovery> Run() && {
    if (found_.segments.empty()) return RunEmpty();
    // Before anything is read, for the system reads ahead, and that would count as written.
    const Segment& last = found_.segments.back();
    written_end_ = last.file->WrittenEnd().value_or(last.size_bytes);
    if (absl::Status s = ReadHeaders(); !s.ok()) return s;
    for (size_t i = 0; i < found_.segments.size(); ++i) {
      if (absl::Status s = ReplaySegment(i); !s.ok()) return s;
    }
    if (!replay_.has_hard_state()) {
      return Damaged(RecoveryRow::kNoHardState, found_.segments.front().path, {},
                     "the log holds no term and no vote");
    }
    if (!replay_.HasAllEntriesBehindMark()) {
      const IndexRange lost = {.first = replay_.mark_index() + 1,
                               .last = Index(replay_.first().value - 1)};
      return Damaged(RecoveryRow::kMissingEntries, dir_, {}, "the segments before the first one",
                     lost);
    }
    last.file->DropCache(written_end_, /*bytes=*/0);
    replay_.MoveTo(out_);
    return std::move(out_);
  }

 private:
  absl::Status Damaged(RecoveryRow row, const std::string& path, ByteRange bytes,
                       std::string_view what, IndexRange lost = {}) const {
    if (lost.last < lost.first) lost.last = Index(0);
    return DamageError({.part = Damage::Part::kLog,
                        .file = path,
                        .first_byte = bytes.first,
                        .last_byte = bytes.last,
                        .first_index = lost.first,
                        .last_index = lost.last,
                        .what = fmt::format("{} [{}]", what, RecoveryRowName(row))},
                       kWhatToDo);
  }

  absl::StatusOr<LogRecovery> RunEmpty() {
    if (found_.spares == 0) return std::move(out_);
    return Damaged(RecoveryRow::kNoSegments, dir_, {}, "every segment is missing",
                   {.first = Index(1)});
  }

  absl::Status ReadHeaders() {
    const uint32_t first = found_.segments.front().number;
    for (size_t i = 0; i < found_.segments.size(); ++i) {
      const Segment& segment = found_.segments[i];
      if (segment.number != first + i) {
        return Damaged(RecoveryRow::kMissingSegment, dir_, {},
                       fmt::format("segment {} is missing", first + i), LostFrom(i, i));
      }
      const absl::StatusOr<std::string> bytes = segment.file->ReadAt(0, kSegmentHeaderBytes);
      if (!bytes.ok()) return Unreadable(i, bytes.status());
      if (absl::Status s = CheckHeader(i, DecodeSegmentHeader(*bytes)); !s.ok()) return s;
    }
    out_.log_id = headers_.front().log_id;
    return absl::OkStatus();
  }

  absl::Status CheckHeader(size_t i, const absl::StatusOr<SegmentHeader>& header) {
    const Segment& segment = found_.segments[i];
    constexpr ByteRange kHeader = {.first = 0, .last = kSegmentHeaderBytes - 1};
    if (absl::IsFailedPrecondition(header.status())) {
      return absl::FailedPreconditionError(base::ToAbsl(
          fmt::format("raft log {}: {} [{}]", segment.path, base::Message(header.status()),
                      RecoveryRowName(RecoveryRow::kOtherVersion))));
    }
    if (!header.ok()) {
      return Damaged(RecoveryRow::kBadHeader, segment.path, kHeader, base::Message(header.status()),
                     LostFrom(i, i + 1));
    }
    if (i > 0 && header->previous_end <= kSegmentHeaderBytes) {
      return Damaged(RecoveryRow::kBadHeader, segment.path, kHeader,
                     "the segment header names an impossible end of the segment before",
                     LostFrom(i, i + 1));
    }
    if (header->segment != segment.number || (i > 0 && header->log_id != headers_.front().log_id)) {
      return Damaged(RecoveryRow::kForeignSegment, segment.path, WholeOf(segment),
                     "this file is not the segment that its name says", LostFrom(i, i + 1));
    }
    headers_.push_back(*header);
    return absl::OkStatus();
  }

  absl::Status ReplaySegment(size_t i) {
    const Segment& segment = found_.segments[i];
    const bool last = i + 1 == found_.segments.size();
    SegmentScan scan = ScanOf(i);
    uint64_t offset = kSegmentHeaderBytes;
    absl::StatusOr<Frame> frame = scan.FrameAt(offset);
    // Where the oldest segment's numbers begin is for its first frame to say.
    if (i == 0 && frame.ok() && frame->state == FrameState::kValid) {
      out_.next_write_number = frame->write_number;
    }
    for (; frame.ok() && IsNext(*frame); frame = scan.FrameAt(offset)) {
      const Index before = replay_.last();
      if (!replay_.ApplyFrame(segment, offset, frame->body)) {
        return Damaged(RecoveryRow::kBadRecord, segment.path,
                       {.first = offset, .last = offset + frame->bytes - 1},
                       "the checksums hold but a record makes no sense", {.first = before + 1});
      }
      out_.last_frame_offset = offset;
      offset += frame->bytes;
      ++out_.next_write_number;
    }
    if (!frame.ok()) return Unreadable(i, frame.status());
    const IndexRange lost = {.first = replay_.has_base() ? replay_.last() + 1 : Index(0),
                             .last = BaseOf(i + 1)};
    const ByteRange damaged = RangeOf(*frame, offset, scan.end());
    if (offset == kSegmentHeaderBytes) {
      return Damaged(RecoveryRow::kBadOpening, segment.path, damaged,
                     "the segment's first frame is damaged", lost);
    }
    if (last) return DecideTail(i, scan, offset, *frame);
    if (offset != headers_[i + 1].previous_end) {
      return Damaged(RecoveryRow::kBadOlderSegment, segment.path, damaged,
                     "an acknowledged write is damaged", lost);
    }
    return absl::OkStatus();
  }

  // Of segment i, as far as frames may lie in it: behind the end that the next segment's header
  // gives lies nothing but stale bytes.
  SegmentScan ScanOf(size_t i) const {
    const Segment& segment = found_.segments[i];
    SegmentScan::Bounds bounds = {.end = segment.size_bytes, .written = segment.size_bytes};
    if (i + 1 < headers_.size()) bounds.end = std::min(bounds.end, headers_[i + 1].previous_end);
    if (i + 1 == found_.segments.size()) bounds.written = written_end_;
    return {segment.file.get(), SegmentSalt::For(headers_.front().log_id, segment.number), bounds};
  }

  absl::Status Unreadable(size_t i, const absl::Status& error) const {
    if (!absl::IsDataLoss(error)) return error;
    const Segment& segment = found_.segments[i];
    return Damaged(
        RecoveryRow::kUnreadable, segment.path, UnreadableIn(*segment.file, segment.size_bytes),
        fmt::format("the disk does not give these bytes back ({})", base::Message(error)),
        LostFrom(i, i + 1));
  }

  static ByteRange WholeOf(const Segment& segment) {
    return {.first = 0, .last = segment.size_bytes == 0 ? 0 : segment.size_bytes - 1};
  }

  // From `offset` on, to the end of the frame if that is known, else to that of the bytes.
  static ByteRange RangeOf(const Frame& frame, uint64_t offset, uint64_t size) {
    const bool length_known = frame.state == FrameState::kTornBody;
    const uint64_t end = length_known ? std::min(offset + frame.bytes, size) : size;
    return {.first = offset, .last = std::max(end, offset + 1) - 1};
  }

  // For error texts. What goes with damage that begins behind segment `begin` - 1 and ends before
  // segment `end`, as far as the whole segments around it can tell.
  IndexRange LostFrom(size_t begin, size_t end) const {
    Replay before;
    for (size_t i = 0; i < std::min(begin, headers_.size()); ++i) {
      SegmentScan scan = ScanOf(i);
      uint64_t offset = kSegmentHeaderBytes;
      absl::StatusOr<Frame> frame = scan.FrameAt(offset);
      while (frame.ok() && frame->state == FrameState::kValid) {
        if (!before.ApplyFrame(found_.segments[i], offset, frame->body)) return {};
        offset += frame->bytes;
        frame = scan.FrameAt(offset);
      }
      if (!frame.ok()) return {};
    }
    if (!before.has_base()) return {};
    return {.first = before.last() + 1, .last = BaseOf(end)};
  }

  // The last index of the log when segment i began; 0: there is no such segment, or it cannot tell.
  Index BaseOf(size_t i) const {
    if (i >= found_.segments.size() || headers_.empty()) return Index(0);
    SegmentScan scan = ScanOf(i);
    const absl::StatusOr<Frame> frame = scan.FrameAt(kSegmentHeaderBytes);
    if (!frame.ok() || frame->state != FrameState::kValid) return Index(0);
    RecordCursor cursor(frame->body);
    while (const std::optional<Record> record = cursor.Next()) {
      if (record->type == RecordType::kBase) return DecodeBase(record->payload).value_or(Index(0));
    }
    return Index(0);
  }

  bool IsNext(const Frame& frame) const {
    return frame.state == FrameState::kValid && frame.write_number == out_.next_write_number;
  }

  // `frame`: what stands at `offset`, where the last segment's valid frames end.
  absl::Status DecideTail(size_t i, SegmentScan& scan, uint64_t offset, const Frame& frame) {
    const bool torn_body = frame.state == FrameState::kTornBody;
    // With the frame's length known, a later one can only begin behind it (F1).
    const bool length_known = torn_body && frame.write_number == out_.next_write_number;
    const uint64_t skip = length_known ? std::min(frame.bytes, scan.end() - offset) : 0;
    const absl::StatusOr<std::optional<uint64_t>> later =
        scan.FindLaterFrame(offset + skip, out_.next_write_number);
    if (!later.ok()) return Unreadable(i, later.status());
    if (later->has_value()) return Hole(i, scan, offset, **later);
    out_.row = RecoveryRow::kCleanEnd;
    out_.end_offset = offset;
    if (torn_body || frame.state == FrameState::kTornHeader) {
      out_.row = RecoveryRow::kTornTail;
      out_.log.torn_bytes = length_known ? skip : kFrameHeaderBytes;
    }
    const absl::StatusOr<std::string> bytes =
        found_.segments[i].file->ReadAt(out_.last_frame_offset, offset - out_.last_frame_offset);
    if (!bytes.ok()) return Unreadable(i, bytes.status());
    // It goes back to the disk, so it has to be what was found valid.
    if (ParseFrame(scan.salt(), *bytes).state != FrameState::kValid) {
      return Unreadable(i, absl::DataLossError("a second read gave other bytes"));
    }
    out_.last_frame = *bytes;
    return absl::OkStatus();
  }

  // The valid frame at `later` shows that what stands at `offset` was acknowledged (F2).
  absl::Status Hole(size_t i, SegmentScan& scan, uint64_t offset, uint64_t later) const {
    const absl::StatusOr<Frame> frame = scan.FrameAt(later);
    const Index next = frame.ok() ? FirstEntryIn(frame->body) : Index(0);
    return Damaged(
        RecoveryRow::kHole, found_.segments[i].path, {.first = offset, .last = later - 1},
        "an acknowledged write is damaged: a later one follows",
        {.first = replay_.last() + 1, .last = next.value > 0 ? Index(next.value - 1) : Index(0)});
  }

  const std::string& dir_;
  const SegmentDir::Found& found_;
  uint64_t written_end_ = 0;  // of the last segment
  std::vector<SegmentHeader> headers_;
  Replay replay_;
  LogRecovery out_;
};

}  // namespace

std::string_view RecoveryRowName(RecoveryRow row) {
  switch (row) {
    case RecoveryRow::kNewLog:
      return "new log";
    case RecoveryRow::kNoSegments:
      return "no segments";
    case RecoveryRow::kMissingSegment:
      return "missing segment";
    case RecoveryRow::kOtherVersion:
      return "other version";
    case RecoveryRow::kUnreadable:
      return "unreadable";
    case RecoveryRow::kBadHeader:
      return "bad header";
    case RecoveryRow::kForeignSegment:
      return "foreign segment";
    case RecoveryRow::kBadOpening:
      return "bad opening";
    case RecoveryRow::kBadOlderSegment:
      return "bad older segment";
    case RecoveryRow::kBadRecord:
      return "bad record";
    case RecoveryRow::kHole:
      return "hole";
    case RecoveryRow::kTornTail:
      return "torn tail";
    case RecoveryRow::kCleanEnd:
      return "clean end";
    case RecoveryRow::kNoHardState:
      return "no hard state";
    case RecoveryRow::kMissingEntries:
      return "missing entries";
  }
  return "unknown";
}

absl::StatusOr<LogRecovery> RecoverLog(const std::string& dir, const SegmentDir::Found& found) {
  return Recovery(dir, found).Run();
}

}  // namespace holdfast::storage
