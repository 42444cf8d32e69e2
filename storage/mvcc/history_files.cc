#include "storage/mvcc/history_files.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>

#include "base/check.h"
#include "base/log.h"
#include "base/strings.h"
#include "storage/damage.h"

namespace holdfast::storage::mvcc {
namespace {

constexpr size_t kCopyBytes = size_t{1} << 20;
// Store D5. The page cache keeps this much of the history's end, and up to one step more.
constexpr uint64_t kCachedBytes = uint64_t{32} << 20;
constexpr uint64_t kCacheStepBytes = uint64_t{4} << 20;

}  // namespace

absl::Status HistoryFiles::DamagedRange(SegmentName segment, uint64_t begin, uint64_t end,
                                        std::string what) const {
  return DamageError({.part = Damage::Part::kData,
                      .file = PathOf(segment.begin),
                      .first_byte = begin - segment.begin,
                      .last_byte = end > begin ? end - segment.begin - 1 : 0,
                      .what = std::move(what)});
}

absl::StatusOr<std::shared_ptr<File>> HistoryFiles::OpenToRead(SegmentName name) const {
  absl::StatusOr<std::unique_ptr<File>> file = fs_->Open(PathOf(name.begin), OpenMode::kExisting);
  if (absl::IsNotFound(file.status())) {
    return DamagedRange(name, name.begin, name.begin, "this segment of the history is missing");
  }
  if (!file.ok()) return file.status();
  return std::shared_ptr<File>(*std::move(file));
}

absl::StatusOr<HistoryFiles::Segment> HistoryFiles::CheckSegment(SegmentName name,
                                                                 uint64_t end) const {
  const absl::StatusOr<std::shared_ptr<File>> file = OpenToRead(name);
  if (!file.ok()) return file.status();
  const uint64_t header_end = name.begin + kSegmentHeaderBytes;
  const absl::StatusOr<std::string> bytes = (*file)->ReadAt(0, kSegmentHeaderBytes);
  if (absl::IsDataLoss(bytes.status())) {
    return DamagedRange(name, name.begin, header_end, std::string(base::Message(bytes.status())));
  }
  if (!bytes.ok()) return bytes.status();
  const std::optional<SegmentHeader> header = DecodeSegmentHeader(*bytes);
  if (!header.has_value())
    return DamagedRange(name, name.begin, header_end, "its header is damaged");
  if (header->name != name || header_end > end) {
    return DamagedRange(name, name.begin, name.begin, "this segment is of another store, or time");
  }
  const absl::StatusOr<uint64_t> size = (*file)->Size();
  if (!size.ok()) return size.status();
  if (name.begin + *size < end) {
    return DamagedRange(name, name.begin + *size, end, "this segment of the history is cut short");
  }
  return Segment{*header, end, *size};
}

absl::Status HistoryFiles::Recover(const HistoryEnd& end, int64_t compact_revision) {
  std::set<uint64_t> kept;
  uint64_t segment_end = end.tail.end;
  for (SegmentName name = end.last; name.id != 0;) {
    const absl::StatusOr<Segment> segment = CheckSegment(name, segment_end);
    if (!segment.ok()) return segment.status();
    segments_.push_front(*segment);
    bytes_ += segment->file_bytes;
    kept.insert(name.begin);
    if (segment->header.first_revision <= compact_revision) break;
    segment_end = name.begin;
    name = segment->header.previous;
  }
  const absl::StatusOr<std::vector<std::string>> names = fs_->List(dir_);
  if (!names.ok()) return names.status();
  for (const std::string& name : *names) {
    const std::optional<uint64_t> begin = ParseSegmentFileName(name);
    if (!begin.has_value() || kept.contains(*begin)) continue;
    if (absl::Status status = fs_->Remove(PathOf(*begin)); !status.ok()) return status;
  }
  return absl::OkStatus();
}

absl::Status HistoryFiles::RecordFailure(absl::Status status) {
  const std::lock_guard lock(mutex_);
  failure_.Update(std::move(status));
  return failure_;
}

absl::Status HistoryFiles::Begin(const SegmentHeader& header) {
  absl::StatusOr<std::unique_ptr<File>> file =
      fs_->Open(PathOf(header.name.begin), OpenMode::kCreate);
  if (absl::Status status = RecordFailure(file.status()); !status.ok()) return status;
  bool too_many_unsynced = false;
  {
    const std::lock_guard lock(mutex_);
    CHECK(segments_.empty() || segments_.back().end == header.name.begin);
    segments_.push_back({header, header.name.begin, 0});
    appending_ = *std::move(file);
    written_back_ = 0;
    names_unsynced_ = true;
    too_many_unsynced = unsynced_.size() >= kUnsyncedMax;
  }
  const absl::Status status = too_many_unsynced ? Sync() : absl::OkStatus();
  return status.ok() ? Append(EncodeSegmentHeader(header)) : status;
}

absl::Status HistoryFiles::Append(std::string_view bytes) {
  std::unique_lock lock(mutex_);
  if (!failure_.ok()) return failure_;
  CHECK(appending_ != nullptr);
  const std::shared_ptr<File> file = appending_;
  const uint64_t offset = segments_.back().file_bytes;
  const uint64_t size = offset + bytes.size();
  // Write back only whole chunks, because a page under write-back may block the next write to it.
  const uint64_t from = std::exchange(written_back_, size / kWriteBackBytes * kWriteBackBytes);
  const uint64_t to = written_back_;
  lock.unlock();
  if (absl::Status status = file->WriteAt(offset, bytes); !status.ok())
    return RecordFailure(status);
  if (from < to) file->StartWriteBack(from, to - from);
  lock.lock();
  segments_.back().end += bytes.size();
  segments_.back().file_bytes = size;
  bytes_ += bytes.size();
  if (unsynced_.empty() || unsynced_.back() != file) unsynced_.push_back(file);
  const uint64_t end = segments_.back().end;
  lock.unlock();
  if (end >= kCachedBytes && (end - bytes.size()) / kCacheStepBytes < end / kCacheStepBytes)
    DropCacheBefore(end - kCachedBytes);
  return absl::OkStatus();
}

void HistoryFiles::DropCacheBefore(uint64_t position) {
  std::vector<uint64_t> begins;
  {
    const std::lock_guard lock(mutex_);
    for (const Segment& segment : segments_) {
      if (segment.end > dropped_before_ && segment.header.name.begin < position)
        begins.push_back(segment.header.name.begin);
    }
  }
  dropped_before_ = position;
  for (const uint64_t begin : begins) {
    // It is only a hint, and a compaction may have removed the file.
    if (const auto file = fs_->Open(PathOf(begin), OpenMode::kExisting); file.ok())
      (*file)->DropCache(0, position - begin);
  }
}

absl::Status HistoryFiles::Sync() {
  const std::lock_guard one_at_a_time(sync_mutex_);
  std::unique_lock lock(mutex_);
  if (!failure_.ok()) return failure_;
  const std::vector<std::shared_ptr<File>> files = std::exchange(unsynced_, {});
  const bool names = std::exchange(names_unsynced_, false);
  lock.unlock();
  for (const std::shared_ptr<File>& file : files) {
    if (absl::Status status = file->SyncData(); !status.ok()) return RecordFailure(status);
  }
  return names ? RecordFailure(fs_->SyncDir(dir_)) : absl::OkStatus();
}

absl::StatusOr<HistoryFiles::ReadResult> HistoryFiles::Read(uint64_t position, size_t bytes) const {
  std::unique_lock lock(mutex_);
  const auto segment = std::partition_point(
      segments_.begin(), segments_.end(), [&](const Segment& one) { return one.end <= position; });
  if (segment == segments_.end() || position < segment->header.name.begin) {
    return DamageError({.part = Damage::Part::kData,
                        .file = dir_,
                        .what = fmt::format("no segment holds position {:x}", position)});
  }
  ReadResult piece = {segment->header.name, segment->end, {}};
  const uint64_t begin = piece.segment.begin;
  const auto known = std::find_if(open_.begin(), open_.end(),
                                  [begin](const Handle& one) { return one.begin == begin; });
  std::shared_ptr<File> file;
  if (known != open_.end()) {
    file = known->file;
    std::rotate(known, known + 1, open_.end());
  }
  lock.unlock();
  if (file == nullptr) {
    absl::StatusOr<std::shared_ptr<File>> opened = OpenToRead(piece.segment);
    if (!opened.ok()) return opened.status();
    file = *std::move(opened);
    lock.lock();
    if (open_.size() == kOpenMax) open_.erase(open_.begin());
    open_.push_back({begin, file});
    lock.unlock();
  }
  const uint64_t end = std::min(piece.segment_end, position + bytes);
  absl::StatusOr<std::string> read = file->ReadAt(position - begin, end - position);
  if (absl::IsDataLoss(read.status())) {
    return DamagedRange(piece.segment, position, end, std::string(base::Message(read.status())));
  }
  if (!read.ok()) return read.status();
  if (position + read->size() < end) {
    return DamagedRange(piece.segment, position + read->size(), end,
                        "this segment of the history is cut short");
  }
  piece.bytes = *std::move(read);
  return piece;
}

bool HistoryFiles::DropOldest(int64_t revision, bool gently) {
  std::unique_lock lock(mutex_);
  if (segments_.size() < 2 || segments_[1].header.first_revision > revision) return false;
  const uint64_t begin = segments_.front().header.name.begin;
  bytes_ -= segments_.front().file_bytes;
  segments_.pop_front();
  // Close the file before removing it, because the last close of a removed file frees all of it at
  // once.
  std::erase_if(open_, [begin](const Handle& one) { return one.begin == begin; });
  lock.unlock();
  const std::string path = PathOf(begin);
  const absl::Status status = gently ? fs_->RemoveGently(path) : fs_->Remove(path);
  // If the removal has failed, the next start removes the file.
  if (!status.ok()) LOG_WARN("cannot free compacted history: {}", base::Message(status));
  return true;
}

std::vector<HistoryBlock> HistoryFiles::NeededRanges(const HistoryEnd& end,
                                                     int64_t compact_revision) const {
  std::vector<HistoryBlock> needed;
  const std::lock_guard lock(mutex_);
  for (const Segment& segment : segments_) {
    const uint64_t begin = segment.header.name.begin;
    if (begin >= end.tail.end) break;
    if (segment.header.first_revision <= compact_revision) needed.clear();
    needed.push_back({begin + kSegmentHeaderBytes, std::min(segment.end, end.tail.end)});
  }
  return needed;
}

absl::Status HistoryFiles::CopyFile(const HistoryBlock& entries, const std::string& to) const {
  const absl::StatusOr<std::unique_ptr<File>> copy = fs_->Open(to, OpenMode::kCreate);
  if (!copy.ok()) return copy.status();
  const uint64_t begin = entries.begin - kSegmentHeaderBytes;
  for (uint64_t at = begin; at < entries.end; at += kCopyBytes) {
    const absl::StatusOr<ReadResult> piece =
        Read(at, std::min<uint64_t>(kCopyBytes, entries.end - at));
    if (!piece.ok()) return piece.status();
    if (absl::Status status = (*copy)->WriteAt(at - begin, piece->bytes); !status.ok())
      return status;
    (*copy)->StartWriteBack(at - begin, piece->bytes.size());
  }
  return (*copy)->SyncData();
}

absl::Status HistoryFiles::CopyTo(const std::string& dir, const HistoryEnd& end,
                                  int64_t compact_revision) const {
  for (const HistoryBlock& entries : NeededRanges(end, compact_revision)) {
    const uint64_t begin = entries.begin - kSegmentHeaderBytes;
    const std::string to = dir + "/" + SegmentFileName(begin);
    if (begin != end.last.begin && fs_->Link(PathOf(begin), to).ok()) continue;
    if (absl::Status status = CopyFile(entries, to); !status.ok()) return status;
  }
  return fs_->SyncDir(dir);
}

uint64_t HistoryFiles::bytes() const {
  const std::lock_guard lock(mutex_);
  return bytes_;
}

}  // namespace holdfast::storage::mvcc
