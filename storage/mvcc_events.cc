#include "storage/mvcc_events.h"

#include <fmt/format.h>

#include <memory>

#include "base/strings.h"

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

EventScan::EventScan(const Database& database, const rocksdb::ReadOptions& options, int64_t first,
                     int64_t last, View::KeyFilter with_previous, View::EventVisitor visit)
    : database_(database),
      options_(options),
      first_(first),
      last_(last),
      with_previous_(with_previous),
      visit_(visit),
      block_(database.segments()) {}

bool EventScan::Fail(const absl::Status& status) {
  status_ = status;
  return false;
}

absl::Status EventScan::Forward() {
  if (absl::Status status = database_.ReadHistoryEnd(options_, &end_); !status.ok()) return status;
  const std::unique_ptr<rocksdb::Iterator> it(
      database_.db()->NewIterator(options_, database_.history()));
  // A block's key is that of its last event.
  for (it->Seek(rocksdb::Slice(AsView(EncodeHistoryKey({first_, 0})))); it->Valid(); it->Next()) {
    if (!VisitValue(*it, Way::kForward)) return status_;
  }
  if (!it->status().ok()) return ToStatus(it->status(), "cannot read the history");
  VisitBlock(end_.tail, Way::kForward);
  return status_;
}

absl::Status EventScan::Backward() {
  if (last_ < first_) return absl::OkStatus();
  if (absl::Status status = database_.ReadHistoryEnd(options_, &end_); !status.ok()) return status;
  // Without a bound the last step would walk over all that is compacted.
  const HistoryKey lowest = EncodeHistoryKey({first_, 0});
  const rocksdb::Slice bound(AsView(lowest));
  rocksdb::ReadOptions options = options_;
  options.iterate_lower_bound = &bound;
  const std::unique_ptr<rocksdb::Iterator> it(
      database_.db()->NewIterator(options, database_.history()));
  const HistoryKey highest = EncodeHistoryKey({last_, UINT32_MAX});
  if (end_.first_revision != 0 && last_ >= end_.first_revision) {
    // The block that ends behind `last_` may begin before it.
    it->Seek(rocksdb::Slice(AsView(EncodeHistoryKey({last_ + 1, 0}))));
    if (!it->status().ok()) return ToStatus(it->status(), "cannot read the history");
    if (!(it->Valid() ? VisitValue(*it, Way::kBackward) : VisitBlock(end_.tail, Way::kBackward))) {
      return status_;
    }
  }
  it->SeekForPrev(rocksdb::Slice(AsView(highest)));
  for (; it->Valid(); it->Prev()) {
    if (!VisitValue(*it, Way::kBackward)) return status_;
  }
  return ToStatus(it->status(), "cannot read the history");
}

bool EventScan::VisitValue(const rocksdb::Iterator& at, Way way) {
  const std::string_view key = at.key().ToStringView();
  const std::string_view value = at.value().ToStringView();
  ModRevision mod;
  if (!DecodeHistoryKey(key, &mod)) return Fail(UndecodableEvent(key));
  if (end_.first_revision != 0 && mod.main >= end_.first_revision) {
    const std::optional<HistoryBlock> block = DecodeHistoryBlock(value);
    return block.has_value() ? VisitBlock(*block, way) : Fail(UndecodableEvent(key));
  }
  HistoryEntry entry;
  EventView event;
  if (!DecodeHistoryEntry(value, &entry) || !DecodeEvent(entry, &event)) {
    return Fail(UndecodableEvent(key));
  }
  return visit_(event);
}

bool EventScan::VisitBlock(const HistoryBlock& block, Way way) {
  if (absl::Status status = block_.Load(block); !status.ok()) return Fail(status);
  for (size_t step = 0; step < block_.size(); ++step) {
    const size_t index = way == Way::kForward ? step : block_.size() - 1 - step;
    HistoryEntry entry = block_.at(index);
    Record record;
    if (!DecodeRecord(entry.record, &record)) return Fail(UndecodableEvent(entry.key));
    if (record.mod.main < first_ || record.mod.main > last_) continue;
    if (with_previous_(entry.key)) {
      if (absl::Status status = block_.FindPrevious(index, &entry); !status.ok())
        return Fail(status);
    }
    EventView event;
    if (!MakeEventView(entry.key, record, entry.previous, &event)) {
      return Fail(UndecodableEvent(entry.key));
    }
    if (!visit_(event)) return false;
  }
  return true;
}

}  // namespace holdfast::storage::mvcc
