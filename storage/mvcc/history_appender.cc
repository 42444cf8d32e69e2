#include "storage/mvcc/history_appender.h"

#include <algorithm>

#include "base/rng.h"

namespace holdfast::storage::mvcc {
namespace {

// A larger buffer is freed after its commit.
constexpr size_t kPendingBytesKeptMax = size_t{4} << 20;

}  // namespace

HistoryAppender::HistoryAppender(HistoryFiles* files, const MvccStore::SegmentOptions& options,
                                 const HistoryEnd& end)
    : files_(files), options_(options), end_(end) {}

uint64_t HistoryAppender::AssignPosition(ModRevision mod) {
  HistoryBlock& tail = end_.tail;
  // A revision never spans segments, so a segment is needed only for revisions from its first one
  // on.
  const bool begins = mod.sub == 0 && tail.end - end_.last.begin >= segment_bytes_max_;
  if (tail.begin < tail.end &&
      (begins || tail.end - tail.begin + saved_bytes_ >= options_.block_bytes)) {
    // After a restart, the last event is not known, only the last revision. Its largest
    // sub-revision works as the block's key, because no other key sorts between the two.
    blocks_.emplace_back(last_.value_or(ModRevision{mod.main - 1, UINT32_MAX}), tail);
    tail.begin = tail.end;
    saved_bytes_ = 0;
  }
  if (begins) {
    const SegmentHeader header = {{tail.end, base::RandomNonZero()}, mod.main, end_.last};
    new_segments_.push_back({pending_.size(), header});
    end_.last = header.name;
    tail.begin = tail.end = header.name.begin + kSegmentHeaderBytes;
    segment_bytes_max_ = std::clamp((files_->bytes() + pending_.size()) / kSegmentSizeDivisor,
                                    options_.segment_bytes_min, options_.segment_bytes_max);
  }
  last_ = mod;
  return tail.end;
}

void HistoryAppender::Append(std::string_view key, std::string_view record,
                             std::string_view previous, uint64_t previous_position) {
  const uint64_t position = end_.tail.end;
  const SegmentEntry entry = CanPointTo(previous_position)
                                 ? SegmentEntry{key, record, position - previous_position}
                                 : SegmentEntry{key, record, 0, previous};
  const size_t before = pending_.size();
  const size_t body_bytes = SegmentBodyBytes(entry);
  const bool is_long = body_bytes >= kCompressedBodyBytesMin;
  const bool compress = is_long && (uncompressed_streak_ < kCompressionTries ||
                                    uncompressed_streak_ % kCompressionTries == 0);
  const bool compressed = AppendSegmentEntry(end_.last.id, position, entry, compress, &pending_);
  const size_t bytes = pending_.size() - before;
  if (is_long) uncompressed_streak_ = compressed ? 0 : uncompressed_streak_ + 1;
  if (compressed) saved_bytes_ += body_bytes - bytes;
  end_.tail.end += bytes;
}

absl::StatusOr<HistoryAppender::WriteResult> HistoryAppender::Write() {
  size_t done = 0;
  const auto append_to = [&](size_t at) {
    const std::string_view bytes = std::string_view(pending_).substr(done, at - done);
    done = at;
    return bytes.empty() ? absl::OkStatus() : files_->Append(bytes);
  };
  for (const NewSegment& segment : new_segments_) {
    absl::Status status = append_to(segment.at);
    if (status.ok()) status = files_->Begin(segment.header);
    if (!status.ok()) return status;
  }
  if (absl::Status status = append_to(pending_.size()); !status.ok()) return status;
  new_segments_.clear();
  pending_.clear();
  if (pending_.capacity() > kPendingBytesKeptMax) pending_.shrink_to_fit();
  return WriteResult{std::exchange(blocks_, {}), end_};
}

}  // namespace holdfast::storage::mvcc
