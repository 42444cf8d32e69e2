#include "client/disk/cached_records.h"

#include <algorithm>
#include <iterator>

namespace holdfast::internal {
namespace {

constexpr size_t kKeptBlockBytesMin = size_t{64} << 10;

}  // namespace

const EntryView* CachedRecords::Find(std::string_view key) const {
  const auto at = std::ranges::lower_bound(views_, key, {}, &EntryView::key);
  return at != views_.end() && at->key == key ? &*at : nullptr;
}

std::vector<Entry> CachedRecords::ToEntries() const {
  std::vector<Entry> entries;
  entries.reserve(views_.size());
  for (const EntryView& record : views_) entries.push_back(record.ToEntry());
  return entries;
}

void CachedRecords::AddBlock(size_t bytes) {
  blocks_.emplace_back(std::make_shared<std::string>())
      ->reserve(std::max(bytes, kKeptBlockBytesMin));
}

void CachedRecords::Reserve(size_t records, size_t bytes) {
  views_.reserve(records);
  AddBlock(bytes);
}

std::string_view CachedRecords::Keep(std::string_view bytes) {
  if (blocks_.empty() || blocks_.back()->capacity() - blocks_.back()->size() < bytes.size())
    AddBlock(bytes.size());
  std::string& block = *blocks_.back();
  block += bytes;
  return std::string_view(block).substr(block.size() - bytes.size());
}

EntryView CachedRecords::Keep(const EntryView& record) {
  EntryView kept = record;
  kept.key = Keep(record.key);
  kept.value = Keep(record.value);
  kept.metadata = Keep(record.metadata);
  return kept;
}

void CachedRecords::Apply(const RecordChanges& changes,
                          absl::FunctionRef<void(const EntryView&)> on_replaced) {
  std::vector<EntryView> added;
  std::vector<bool> is_deleted;
  auto at = views_.begin();
  for (const auto& [key, record] : changes) {
    at = std::ranges::lower_bound(at, views_.end(), key, {}, &EntryView::key);
    if (at == views_.end() || at->key != key) {
      if (record.has_value()) added.push_back(*record);
      continue;
    }
    on_replaced(*at);
    if (record.has_value()) {
      *at = *record;
    } else {
      is_deleted.resize(views_.size());
      is_deleted[static_cast<size_t>(at - views_.begin())] = true;
    }
  }
  if (!is_deleted.empty()) {
    size_t left = 0;
    for (size_t i = 0; i < views_.size(); ++i) {
      if (!is_deleted[i]) views_[left++] = views_[i];
    }
    views_.resize(left);
  }
  const auto first_added = views_.insert(views_.end(), added.begin(), added.end());
  std::ranges::inplace_merge(views_, first_added, {}, &EntryView::key);
}

}  // namespace holdfast::internal
