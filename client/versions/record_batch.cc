#include "client/versions/record_batch.h"

#include <algorithm>
#include <ranges>
#include <utility>

#include "base/check.h"
#include "client/versions/version_memory.h"
#include "client/versions/version_node.h"

namespace holdfast::internal {

RecordBatch::RecordBatch(const RecordBatch& other) {
  Reserve(other.size());
  other.ForEach([this](const EntryView& entry) { Add(entry); });
}

RecordBatch& RecordBatch::operator=(const RecordBatch& other) {
  if (this != &other) *this = RecordBatch(other);
  return *this;
}

RecordBatch::RecordBatch(RecordBatch&& other) noexcept
    : content_(std::exchange(other.content_, {})) {}

RecordBatch& RecordBatch::operator=(RecordBatch&& other) noexcept {
  RecordBatch taken(std::move(other));
  std::swap(content_, taken.content_);
  return *this;
}

RecordBatch::~RecordBatch() {
  for (Record* const record : content_.records) Free(record);
}

Record* RecordBatch::NewRecord(const EntryView& entry) {
  Record* const record = Record::Write(entry, content_.heap.Allocate(Record::BytesFor(entry)));
  content_.bytes += record->data_bytes();
  content_.leased += entry.lease != 0 ? 1 : 0;
  content_.expiring += entry.expires != 0 ? 1 : 0;
  const auto [content, whole] = DigestsOf(*record);
  content_.content_digest.Add(content);
  content_.records_digest.Add(whole);
  return record;
}

void RecordBatch::Uncount(const Record& record) {
  content_.bytes -= record.data_bytes();
  content_.leased -= record.lease != 0 ? 1 : 0;
  content_.expiring -= record.expires() != 0 ? 1 : 0;
  const auto [content, whole] = DigestsOf(record);
  content_.content_digest.Remove(content);
  content_.records_digest.Remove(whole);
}

void RecordBatch::Free(const Record* record) { content_.heap.Free(record, record->block_bytes()); }

void RecordBatch::Add(const EntryView& entry) {
  std::vector<Record*>& records = content_.records;
  if (!records.empty() && entry.key <= records.back()->key()) content_.is_ascending = false;
  records.push_back(NewRecord(entry));
}

void RecordBatch::ForEach(absl::FunctionRef<void(const EntryView&)> visit) const {
  for (const Record* const record : content_.records) visit(ViewOf(*record));
}

std::vector<Entry> RecordBatch::ToEntries() const {
  std::vector<Entry> entries;
  entries.reserve(size());
  ForEach([&entries](const EntryView& entry) { entries.push_back(entry.ToEntry()); });
  return entries;
}

size_t RecordBatch::IndexOf(std::string_view key) const {
  CHECK(content_.is_ascending);
  const auto at = std::ranges::lower_bound(content_.records, key, {}, &Record::key);
  if (at == content_.records.end() || (*at)->key() != key) return size();
  return static_cast<size_t>(at - content_.records.begin());
}

std::optional<EntryView> RecordBatch::Find(std::string_view key) const {
  const size_t index = IndexOf(key);
  return index < size() ? std::optional(ViewOf(*content_.records[index])) : std::nullopt;
}

void RecordBatch::Editor::Put(const EntryView& entry) {
  Record* const record = batch_.NewRecord(entry);
  const size_t index = batch_.IndexOf(entry.key);
  if (index == batch_.size()) {
    Delete(entry.key);
    added_.emplace(record->key(), record);
    return;
  }
  Record* const old = std::exchange(batch_.content_.records[index], record);
  if (!is_deleted_[index]) batch_.Uncount(*old);
  is_deleted_[index] = false;
  batch_.Free(old);
}

void RecordBatch::Editor::Delete(std::string_view key) {
  if (const auto added = added_.extract(key)) {
    batch_.Uncount(*added.mapped());
    batch_.Free(added.mapped());
  } else if (const size_t index = batch_.IndexOf(key);
             index < batch_.size() && !is_deleted_[index]) {
    batch_.Uncount(*batch_.content_.records[index]);
    is_deleted_[index] = true;
  }
}

RecordBatch::Editor::~Editor() {
  std::vector<Record*>& records = batch_.content_.records;
  for (size_t index = 0; index < records.size(); ++index) {
    if (is_deleted_[index]) batch_.Free(std::exchange(records[index], nullptr));
  }
  std::erase(records, nullptr);
  const auto added = added_ | std::views::values;
  const auto first_added = records.insert(records.end(), added.begin(), added.end());
  std::ranges::inplace_merge(records, first_added, {}, &Record::key);
}

}  // namespace holdfast::internal
