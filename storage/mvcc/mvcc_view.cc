#include "storage/mvcc/mvcc_view.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "storage/mvcc/mvcc_events.h"
#include "storage/mvcc/mvcc_range.h"

namespace holdfast::storage::mvcc {

RocksView::RocksView(std::shared_ptr<const PinnedState> pinned)
    : pinned_(std::move(pinned)),
      sight_(pinned_->merged_view()),
      reader_(&sight_, pinned_->committed().applied.revision) {}

absl::Status RocksView::Range(const RangeOptions& options, RangeResult* result) const {
  return ReadRange(reader_, options, {applied().revision, applied().compact_revision}, result);
}

absl::StatusOr<std::optional<KeyValue>> RocksView::Get(std::string_view key) const {
  return reader_.Get(key);
}

absl::Status RocksView::GetMany(
    absl::Span<const std::string_view> keys,
    absl::FunctionRef<bool(size_t index, const KeyValueView* kv)> visit) const {
  return reader_.FindMany(keys, [&](size_t index, const FoundRecord* found) {
    if (found == nullptr || !found->record.live) {
      return visit(index, nullptr);
    }
    const KeyValueView kv = AsKeyValueView(keys[index], found->record);
    return visit(index, &kv);
  });
}

absl::StatusOr<std::optional<std::string>> RocksView::GetMeta(std::string_view key) const {
  return reader_.GetMeta(key);
}

absl::Status RocksView::ScanMeta(std::string_view prefix, std::string_view from,
                                 const MvccStore::MetaVisitor& visit) const {
  return reader_.ScanUserMeta(prefix, from, visit);
}

absl::Status RocksView::ScanRecords(std::string_view from,
                                    const std::function<bool(const KeyValueView&)>& visit) const {
  return reader_.ScanRecords(from, visit);
}

absl::Status RocksView::ScanRecordsAt(int64_t revision, std::string_view from,
                                      const std::function<bool(const KeyValueView&)>& visit) const {
  if (revision > applied().revision) return FutureRevisionError();
  if (revision < applied().compact_revision) return CompactedError();
  return reader_.ScanRecordsAt(revision, from, visit);
}

absl::Status RocksView::ScanHistory(int64_t from_revision, KeyFilter with_previous,
                                    EventVisitor visit) const {
  const int64_t compact = applied().compact_revision;
  if (from_revision < compact) return CompactedError();
  const auto tell = [&visit, compact](const EventView& event) {
    if (event.revision > compact) return visit(event);
    // What was there before is of a revision that can not be read any more.
    EventView cut = event;
    cut.previous.reset();
    return visit(cut);
  };
  return EventScan(*pinned_, from_revision, applied().revision, with_previous, tell).Forward();
}

absl::Status RocksView::ScanLeaseKeys(int64_t lease, std::string_view from, std::string_view end,
                                      const MvccStore::KeyVisitor& visit) const {
  return reader_.ScanLeaseKeys(lease, from, end, visit);
}

int64_t RocksView::NotCompacted(int64_t revision) const {
  return std::max(revision, applied().compact_revision);
}

absl::Status RocksView::ScanHistoryBack(int64_t before, KeyFilter with_previous,
                                        EventVisitor visit) const {
  const int64_t last = std::min(NotCompacted(before) - 1, applied().revision);
  return EventScan(*pinned_, applied().compact_revision + 1, last, with_previous, visit).Backward();
}

absl::Status RocksView::ScanKeyHistory(std::string_view key, int64_t since,
                                       EventVisitor visit) const {
  return reader_.ScanKeyHistory(key, NotCompacted(since), visit);
}

absl::Status RocksView::ScanChanged(const KeySpan& keys, int64_t since, ChangeVisitor visit) const {
  return reader_.ScanChanged(keys, NotCompacted(since), visit);
}

absl::StatusOr<std::optional<RevisionNote>> RocksView::FindNote(int64_t revision) const {
  return reader_.FindNote(NotCompacted(revision));
}

}  // namespace holdfast::storage::mvcc
