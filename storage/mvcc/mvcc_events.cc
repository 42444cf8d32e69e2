#include "storage/mvcc/mvcc_events.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/strings.h"
#include "storage/mvcc/mvcc_range.h"

namespace holdfast::storage::mvcc {
namespace {

absl::Status UndecodableEvent(std::string_view key) {
  return DamagedData("",
                     fmt::format("the history at \"{}\" is not in a form this program ever wrote",
                                 base::Printable(key)));
}

}  // namespace

bool DecodeEvent(const HistoryEntry& entry, EventView* event) {
  Record record;
  return DecodeRecord(entry.record, &record) &&
         MakeEventView(entry.key, record, entry.previous, event);
}

uint64_t SegmentBytes(const PinnedState& state, int64_t from_revision) {
  const HistoryEnd& end = state.committed().history_end;
  if (end.first_revision == 0) return 0;
  const int64_t first_revision =
      std::max({from_revision, end.first_revision, state.committed().applied.compact_revision});
  ColumnFamilyCursor blocks(state.merged_view(), ColumnFamily::kHistory, {}, {});
  blocks.Seek(AsView(EncodeHistoryKey({first_revision, 0})));
  const HistoryBlock first =
      blocks.Valid() ? DecodeHistoryBlock(blocks.value()).value_or(end.tail) : end.tail;
  return end.tail.end - std::min(first.begin, end.tail.end);
}

EventScan::EventScan(const PinnedState& state, int64_t first, int64_t last,
                     View::KeyFilter with_previous, View::EventVisitor visit)
    : view_(state.merged_view()),
      end_(state.committed().history_end),
      compact_revision_(state.committed().applied.compact_revision),
      first_(first),
      last_(last),
      with_previous_(with_previous),
      visit_(visit),
      block_(&view_.database->segments()) {}

bool EventScan::Fail(const absl::Status& status) {
  status_ = status;
  return false;
}

bool EventScan::Visit(const EventView& event, bool wants_previous) {
  // The member may omit a deleted value to save disk space (Store S8).
  const bool dropped = event.is_delete && !event.previous.has_value();
  if (wants_previous && dropped && event.revision > compact_revision_)
    return Fail(CompactedError());
  return visit_(event);
}

absl::Status EventScan::Forward() {
  ColumnFamilyCursor cursor(view_, ColumnFamily::kHistory, {}, {});
  // A block's key is that of its last event.
  for (cursor.Seek(AsView(EncodeHistoryKey({first_, 0}))); cursor.Valid(); cursor.Step()) {
    if (!VisitValue(cursor, Direction::kForward)) return status_;
  }
  if (!cursor.status().ok()) return ToStatus(cursor.status(), "cannot read the history");
  VisitBlock(end_.tail, Direction::kForward);
  return status_;
}

absl::Status EventScan::Backward() {
  if (last_ < first_) return absl::OkStatus();
  const HistoryKey lowest = EncodeHistoryKey({first_, 0});
  ColumnFamilyCursor cursor(view_, ColumnFamily::kHistory, AsView(lowest), {});
  if (end_.first_revision != 0 && last_ >= end_.first_revision) {
    // The block that ends after `last_` may begin before it.
    cursor.Seek(AsView(EncodeHistoryKey({last_ + 1, 0})));
    if (!cursor.status().ok()) return ToStatus(cursor.status(), "cannot read the history");
    const bool keep_going = cursor.Valid() ? VisitValue(cursor, Direction::kBackward)
                                           : VisitBlock(end_.tail, Direction::kBackward);
    if (!keep_going) return status_;
  }
  const HistoryKey highest = EncodeHistoryKey({last_, UINT32_MAX});
  for (cursor.SeekBack(AsView(highest)); cursor.Valid(); cursor.Step()) {
    if (!VisitValue(cursor, Direction::kBackward)) return status_;
  }
  return ToStatus(cursor.status(), "cannot read the history");
}

bool EventScan::VisitValue(const ColumnFamilyCursor& at, Direction direction) {
  const std::string_view key = at.key();
  const std::string_view value = at.value();
  ModRevision mod;
  if (!DecodeHistoryKey(key, &mod)) return Fail(UndecodableEvent(key));
  if (end_.first_revision != 0 && mod.main >= end_.first_revision) {
    const std::optional<HistoryBlock> block = DecodeHistoryBlock(value);
    return block.has_value() ? VisitBlock(*block, direction) : Fail(UndecodableEvent(key));
  }
  HistoryEntry entry;
  EventView event;
  if (!DecodeHistoryEntry(value, &entry) || !DecodeEvent(entry, &event)) {
    return Fail(UndecodableEvent(key));
  }
  return Visit(event, entry.previous.empty() && with_previous_(entry.key));
}

bool EventScan::VisitBlock(const HistoryBlock& block, Direction direction) {
  if (absl::Status status = block_.Load(block); !status.ok()) return Fail(status);
  for (size_t step = 0; step < block_.size(); ++step) {
    const size_t index = direction == Direction::kForward ? step : block_.size() - 1 - step;
    HistoryEntry entry = block_.at(index);
    Record record;
    if (!DecodeRecord(entry.record, &record)) return Fail(UndecodableEvent(entry.key));
    if (record.mod.main < first_ || record.mod.main > last_) continue;
    const bool wants_previous = with_previous_(entry.key);
    if (wants_previous) {
      if (absl::Status status = block_.FindPrevious(index, &entry); !status.ok())
        return Fail(status);
    }
    EventView event;
    if (!MakeEventView(entry.key, record, entry.previous, &event)) {
      return Fail(UndecodableEvent(entry.key));
    }
    if (!Visit(event, wants_previous)) return false;
  }
  return true;
}

}  // namespace holdfast::storage::mvcc
